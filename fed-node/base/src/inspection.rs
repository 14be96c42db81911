//! The findings that Asterisk's files yield: its configuration, its certificates and its log. They need no running
//! Asterisk or node.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::{self, Read, Seek, SeekFrom};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use fed_ari::services::{Check, Finding, Inspection, Log};
use fed_ari::stanzas::ConfigFile;
use fed_ari::trunk_encryption;
use fed_proto::client as pb;
use x509_cert::Certificate;
use x509_cert::der::Decode;

use crate::{install, time};

const MOST_LOG_BYTES: u64 = 2 << 20;
const MOST_CERTIFICATE_BYTES: u64 = 1 << 20;
const RENEWAL: Duration = Duration::from_secs(14 * 86_400);
/// No call works while Asterisk rejects one of these.
const ESSENTIAL: [&str; 4] = ["pjsip.conf", "extensions.conf", "sorcery.conf", "modules.conf"];

/// Whether the output of `core show calls` counts no call. A leaked channel runs no dialplan, and so does not count.
pub fn runs_no_dialplan(shown: &str) -> bool {
    (shown.lines()).any(|line| line.starts_with("0 ") && line.contains(" active call"))
}

/// Adds the findings for Asterisk's configuration folder.
pub fn inspect(folder: &Path, inspection: &mut Inspection) {
    let parsed = |name| install::parsed(folder, name).unwrap_or_default();
    let directories = parsed("asterisk.conf");
    let directory =
        |name, default: &str| PathBuf::from(directories.option("directories", name).unwrap_or(default.into()));
    match read_log(&directory("astlogdir", "/var/log/asterisk"), &parsed("logger.conf")) {
        Ok(log) => inspection.log = Some(log),
        Err(why) => inspection.findings.push(Check::LOG.skipped(why)),
    }
    let files = ESSENTIAL.map(|name| (name, parsed(name)));
    inspection
        .findings
        .extend(configuration(folder, &files, inspection.log.as_ref()));
    // This process may see the folder at another path, as beside a container.
    let own_name = directory("astetcdir", "/etc/asterisk");
    for (user, file) in certificate_files(&files[0].1, &parsed("http.conf")) {
        let path = Path::new(&file)
            .strip_prefix(&own_name)
            .map_or(file.clone().into(), |rest| folder.join(rest));
        let period = read_end(&path, MOST_CERTIFICATE_BYTES).map(|(text, _)| validity(&text));
        inspection
            .findings
            .push(certificate(&format!("{file} of {user}"), period, SystemTime::now()).about(user));
    }
}

/// A finding in the client API.
pub fn message(finding: Finding) -> pb::Finding {
    let mut row = pb::Finding::default();
    row.grade = format!("{:?}", finding.grade).to_lowercase();
    (row.node, row.check, row.subject) = (finding.node, finding.check, finding.subject);
    (row.seen, row.remedy, row.quote, row.devices) = (finding.seen, finding.remedy, finding.quote, finding.devices);
    (row.is_guess, row.is_cause, row.is_local) = (finding.is_guess, finding.is_cause, finding.is_local);
    row
}

/// The last bytes of a regular file, and the time of its last change. Opening a FIFO would otherwise block.
fn read_end(path: &Path, most: u64) -> io::Result<(String, SystemTime)> {
    let mut file = File::options()
        .read(true)
        .custom_flags(nix::libc::O_NONBLOCK)
        .open(path)?;
    let metadata = file.metadata()?;
    if !metadata.is_file() {
        return Err(io::Error::other("it is not a regular file"));
    }
    let (mut bytes, length) = (Vec::new(), metadata.len().min(most));
    file.seek(SeekFrom::Start(metadata.len() - length))?;
    file.take(length).read_to_end(&mut bytes)?;
    Ok((String::from_utf8_lossy(&bytes).into_owned(), metadata.modified()?))
}

fn unix_ms(time: SystemTime) -> u64 {
    time.duration_since(UNIX_EPOCH).unwrap_or_default().as_millis() as u64
}

/// The file with warnings and errors that has the least else.
fn log_file(logger: &ConfigFile) -> Option<&str> {
    let channels = logger
        .objects()
        .filter(|of| of.name() == "logfiles")
        .flat_map(|of| of.entries());
    let is_file = |name: &str| name != "console" && !name.starts_with("syslog");
    let has = |levels: &str, level| levels.contains(level) || levels.contains('*');
    let usable = channels.filter(|(name, levels)| {
        is_file(name) && has(levels, "warning") && has(levels, "error") && !levels.contains("[json]")
    });
    let noise = |levels| ["debug", "verbose", "security", "notice"].map(|level| has(levels, level));
    Some(usable.min_by_key(|(_, levels)| noise(levels))?.0)
}

fn read_log(directory: &Path, logger: &ConfigFile) -> Result<Log, String> {
    let name = log_file(logger).ok_or("logger.conf names no file with warnings and errors")?;
    let path = directory.join(name);
    let (text, modified) = read_end(&path, MOST_LOG_BYTES).map_err(|why| format!("{}: {why}", path.display()))?;
    Ok(Log::parse(&path.to_string_lossy(), &text, unix_ms(modified)))
}

fn configuration(folder: &Path, files: &[(&str, ConfigFile)], log: Option<&Log>) -> Vec<Finding> {
    // A program may add what seems to be missing.
    let complete = files.iter().filter(|(_, file)| !file.runs_programs());
    let defect = |(name, file): &(&str, ConfigFile)| {
        let (place, line, why) = file.problem()?;
        let seen = format!("{place}, line {line}: {why}, so Asterisk rejects all of {name} whenever it reads it");
        let finding = Check::CONFIGURATION.fail(
            seen,
            "correct that line, then: asterisk -rx 'core reload', or restart Asterisk",
        );
        Some(finding.about(*name).causing().quoting(&[" config.c"], 0))
    };
    let mut found = Vec::from_iter(complete.filter_map(defect));
    let changed_ms = |stem: &str| {
        let mut paths =
            BTreeSet::from_iter(install::included_paths(folder, &format!("{stem}*.conf")).unwrap_or_default());
        let file = install::parsed(folder, &format!("{stem}.conf")).unwrap_or_default();
        paths.extend(
            file.objects()
                .flat_map(|of| of.locations())
                .map(|(name, _)| PathBuf::from(name)),
        );
        let times = paths.iter().filter_map(|path| fs::metadata(path).ok()?.modified().ok());
        times.map(unix_ms).max().unwrap_or(0)
    };
    if found.is_empty() {
        found.push(match log.map(|log| log.rejected_configuration(changed_ms)) {
            Some(Some(rejected)) => rejected,
            Some(None) => Check::CONFIGURATION.ok("its log has no error in the files that calls need"),
            None => Check::CONFIGURATION.skipped("its log was not read"),
        });
    }
    found
}

/// What presents a certificate to phones, with the file.
fn certificate_files(pjsip: &ConfigFile, http: &ConfigFile) -> Vec<(String, String)> {
    let transports = pjsip.objects().filter(|of| of.option("protocol") == Some("tls"));
    let files = transports.filter_map(|of| Some((format!("[{}]", of.name()), of.option("cert_file")?.to_owned())));
    let has_wss = pjsip.objects().any(|of| of.option("protocol") == Some("wss"));
    let web = http.option("general", "tlscertfile").filter(|_| has_wss);
    let all = files.chain(web.map(|file| ("http.conf".to_owned(), file)));
    all.filter(|(_, file)| !file.contains(trunk_encryption::FOLDER))
        .collect()
}

/// That of the first certificate in a PEM file, in seconds since 1970.
fn validity(pem: &str) -> Option<(Duration, Duration)> {
    let (body, _) = pem
        .split_once("-----BEGIN CERTIFICATE-----")?
        .1
        .split_once("-----END")?;
    let der = data_encoding::BASE64.decode(String::from_iter(body.split_whitespace()).as_bytes());
    let certificate = Certificate::from_der(&der.ok()?).ok()?;
    let period = certificate.tbs_certificate().validity();
    Some((
        period.not_before.to_unix_duration(),
        period.not_after.to_unix_duration(),
    ))
}

fn certificate(name: &str, period: io::Result<Option<(Duration, Duration)>>, now: SystemTime) -> Finding {
    let (check, remedy) = (Check::CERTIFICATES, "install a valid certificate, and restart Asterisk");
    let (start, end) = match period {
        Ok(Some(period)) => period,
        Ok(None) => return check.warn(format!("{name} has no certificate in PEM"), remedy),
        Err(why) => return check.skipped(format!("{name}: {why}")),
    };
    let (now, date) = (
        now.duration_since(UNIX_EPOCH).unwrap_or_default(),
        time::utc(end.as_secs()),
    );
    match end.checked_sub(now) {
        None => check.fail(format!("{name} has expired on {date}"), remedy),
        Some(_) if now < start => check.fail(format!("{name} is not valid yet"), "check this host's clock"),
        Some(left) if left < RENEWAL.min(end.saturating_sub(start) / 6) => {
            check.warn(format!("{name} expires on {date}"), remedy)
        }
        Some(_) => check.ok(format!("the file {name} is valid until {date}")),
    }
}

#[cfg(test)]
mod tests {
    use fed_ari::services::Grade;

    use super::*;

    fn problems(files: &[(&str, &str)]) -> Vec<Finding> {
        let folder = tempfile::tempdir().expect("a folder");
        let directories = format!("[directories]\nastlogdir => {}\n", folder.path().display());
        let logger = "[logfiles]\nconsole => warning,error\nfull => *\nmessages => notice,warning,error\n";
        for (name, text) in [("asterisk.conf", &*directories), ("logger.conf", logger)]
            .iter()
            .chain(files)
        {
            fs::write(folder.path().join(name), text).expect("a file");
        }
        let mut inspection = Inspection::default();
        inspect(folder.path(), &mut inspection);
        Vec::from_iter(inspection.judge(Vec::new(), 0).into_iter().filter(Finding::is_problem))
    }

    #[test]
    fn a_missing_include_is_named_with_its_line_and_asterisks_own_words() {
        let logged = "[Jan  1 00:00:00] ERROR[1] config.c: The file 'gone.conf' was listed as a #include\r\n";
        let found = problems(&[("pjsip.conf", "[a]\r\n#include gone.conf\r\n"), ("messages", logged)]);
        assert!(
            found.len() == 1 && found[0].seen.contains("pjsip.conf, line 2"),
            "{found:?}"
        );
        assert!(
            found[0].quote.contains("messages: [Jan  1 00:00:00] ERROR[1] config.c"),
            "{found:?}"
        );
        assert_eq!(problems(&[("pjsip.conf", "#tryinclude gone.conf\n")]), []);
    }

    #[test]
    fn only_the_end_of_a_regular_file_is_read() {
        let folder = tempfile::tempdir().expect("a folder");
        let (file, fifo) = (folder.path().join("file"), folder.path().join("fifo"));
        fs::write(&file, b"first\xfflast").expect("a file");
        nix::unistd::mkfifo(&fifo, nix::sys::stat::Mode::S_IRWXU).expect("a FIFO");
        assert_eq!(read_end(&file, 5).expect("its end").0, "\u{fffd}last");
        assert!(read_end(&fifo, 5).is_err());
    }

    #[test]
    fn a_certificate_warns_in_the_last_sixth_of_its_time_and_at_most_two_weeks_ahead() {
        let day = |count: u64| Duration::from_secs(count * 86_400);
        let grade = |(end, now)| certificate("", Ok(Some((day(10), day(end)))), UNIX_EPOCH + day(now)).grade;
        let (ok, warn, fail) = (Grade::Ok, Grade::Warn, Grade::Fail);
        let cases = [(400, 9), (400, 380), (400, 390), (400, 401), (22, 19), (22, 21)];
        assert_eq!(cases.map(grade), [fail, ok, warn, fail, ok, warn]);
    }
}
