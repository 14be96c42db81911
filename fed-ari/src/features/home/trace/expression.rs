//! `$[...]` after substitution: comparisons, logic and integer sums. Anything else is unknown.

use std::{iter::Peekable, vec::IntoIter};

use super::expand::UNKNOWN;

/// From the weakest binding to the strongest. Within a level, a longer one comes before its start.
const LEVELS: [&[&str]; 4] = [
    &["||", "|"],
    &["&&", "&"],
    &["==", "=", "!=", "<=", ">=", "<", ">"],
    &["+", "-"],
];
const SPECIAL: &str = "|&=!<>+-*/%?:~,()\"";
const MOST_TOKENS: usize = 200;

type Tokens<'t> = Peekable<IntoIter<&'t str>>;

/// As `GotoIf` sees a value.
pub(super) fn is_true(value: &str) -> bool {
    let value = value.trim();
    let sign = usize::from(value.starts_with(['+', '-']));
    let digits = &value[sign..value.len() - value[sign..].trim_start_matches(|c: char| c.is_ascii_digit()).len()];
    !value.is_empty() && (digits.is_empty() || digits.contains(|c| c != '0'))
}

pub(super) fn evaluate(text: &str) -> Option<String> {
    let (mut rest, mut tokens) = (text.trim(), Vec::new());
    while !rest.is_empty() {
        let operator = LEVELS.concat().into_iter().find(|of| rest.starts_with(of));
        let length = match rest.strip_prefix('"') {
            Some(quoted) => quoted.find('"')? + 2,
            None if rest.starts_with(|c| SPECIAL.contains(c)) => operator.map_or(1, str::len),
            None => rest
                .find(|c: char| c.is_whitespace() || SPECIAL.contains(c))
                .unwrap_or(rest.len()),
        };
        tokens.push(&rest[..length]);
        rest = rest[length..].trim_start();
    }
    let mut tokens = Some(tokens)
        .filter(|all| all.len() <= MOST_TOKENS && !text.contains(UNKNOWN))?
        .into_iter()
        .peekable();
    operation(&mut tokens, 0).filter(|_| tokens.next().is_none())
}

/// Quotes belong to a value, so a quoted text is never a number.
fn operation(tokens: &mut Tokens<'_>, level: usize) -> Option<String> {
    let flag = |is: bool| u8::from(is).to_string();
    let Some(operators) = LEVELS.get(level) else {
        return match tokens.next()? {
            "(" => operation(tokens, 0).filter(|_| tokens.next() == Some(")")),
            "!" => Some(flag(operation(tokens, level)?.parse::<i64>().ok()? == 0)),
            value => (!value.starts_with(|c| c != '"' && SPECIAL.contains(c))).then(|| value.to_owned()),
        };
    };
    let mut left = operation(tokens, level + 1)?;
    while let Some(operator) = tokens.next_if(|token| operators.contains(token)) {
        let right = operation(tokens, level + 1)?;
        let numbers = left.parse::<i64>().ok().zip(right.parse::<i64>().ok());
        let is_text = [&left, &right].iter().any(|side| side.parse::<f64>().is_err());
        let is_equal = numbers.map(|(a, b)| a == b).or(is_text.then(|| left == right));
        left = match (operator, numbers) {
            ("=" | "==", _) => flag(is_equal?),
            ("!=", _) => flag(!is_equal?),
            ("|" | "||", Some((a, b))) => if a != 0 { a } else { b }.to_string(),
            ("&" | "&&", Some((a, b))) => if b != 0 { a } else { 0 }.to_string(),
            ("<", Some((a, b))) => flag(a < b),
            ("<=", Some((a, b))) => flag(a <= b),
            (">", Some((a, b))) => flag(a > b),
            (">=", Some((a, b))) => flag(a >= b),
            ("+", Some((a, b))) => a.checked_add(b)?.to_string(),
            ("-", Some((a, b))) => a.checked_sub(b)?.to_string(),
            _ => return None,
        };
    }
    Some(left)
}
