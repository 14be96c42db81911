//! `explain`: what an error code means.

use fed_node_base::Outcome;
use fed_node_base::codes::{Explanation, explanations};
use serde::Serialize;

use crate::cli::args::{ExplainArgs, Output};
use crate::cli::output::{Show, print, table};

#[derive(Serialize)]
struct View {
    code: String,
    meaning: &'static str,
    causes: &'static [&'static str],
    mend: &'static [&'static str],
}

#[derive(Serialize)]
#[serde(transparent)]
struct Views(Vec<View>);

pub(super) fn explain(args: &ExplainArgs, output: Output) -> Outcome {
    match args.code {
        Some(code) => explanations()
            .filter(|explanation| explanation.code == code)
            .try_for_each(|explanation| print(output, &View::from(explanation))),
        None => print(output, &Views(explanations().map(View::from).collect())),
    }
}

impl From<&Explanation> for View {
    fn from(explanation: &Explanation) -> Self {
        Self {
            code: explanation.code.to_string(),
            meaning: explanation.meaning,
            causes: explanation.causes,
            mend: explanation.mend,
        }
    }
}

impl Show for View {
    fn text(&self) -> String {
        let list = |lines: &[&str]| lines.iter().map(|line| format!("\n  - {line}")).collect::<String>();
        format!(
            "{}: {}\n\nUsual causes:{}\n\nWhat to do:{}",
            self.code,
            self.meaning,
            list(self.causes),
            list(self.mend)
        )
    }
}

impl Show for Views {
    fn text(&self) -> String {
        table(
            ["CODE", "MEANING"],
            self.0.iter().map(|view| [view.code.clone(), view.meaning.to_owned()]),
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::texts::are_committed;
    use fed_node_base::codes::Code;

    #[test]
    fn what_each_code_means_is_the_committed_text() {
        let explained: Vec<(Code, String)> = explanations()
            .map(|explanation| (explanation.code, View::from(explanation).text()))
            .collect();
        assert_eq!(explained.len(), Code::ALL.len());
        are_committed("explain", &explained);
    }
}
