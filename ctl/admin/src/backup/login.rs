//! [`LoginFlags`]: values that open the backup target.

use std::collections::BTreeMap;
use std::path::PathBuf;

use swarm_ctl_base::error::{Failure, Outcome};
use swarm_ctl_base::text_file;

#[derive(Debug, Clone, Default, clap::Args)]
pub(crate) struct LoginFlags {
    /// Backup target credential, named like the restic variable; without a value, it is read from the environment
    #[arg(long, value_name = "NAME[=VALUE]")]
    login: Vec<String>,
    /// Read credentials from a file, one NAME=VALUE per line
    #[arg(long, value_name = "FILE")]
    login_file: Option<PathBuf>,
    /// Private key file for sftp, without a passphrase
    #[arg(long, value_name = "FILE")]
    ssh_key: Option<PathBuf>,
}

impl LoginFlags {
    pub(crate) fn is_given(&self) -> bool {
        !self.login.is_empty() || self.login_file.is_some() || self.ssh_key.is_some()
    }

    /// Returns the values by their names.
    pub(crate) fn read(&self) -> Outcome<BTreeMap<String, String>> {
        let file = self.login_file.as_deref().map(text_file::read).transpose()?.unwrap_or_default();
        let own = |name: &str| std::env::var(name).ok();
        let mut login = merge(&file, &self.login, &own).map_err(Failure::Usage)?;
        if let Some(path) = &self.ssh_key {
            let key = text_file::read(path)?;
            check_key(&key).map_err(|why| Failure::Refused(format!("{}: {why}", path.display())))?;
            login.insert("SSH_KEY".to_owned(), key);
        }
        Ok(login)
    }
}

/// Checks that nodes can use a key for SSH: they cannot answer a question for its passphrase.
fn check_key(key: &str) -> Result<(), &'static str> {
    // Beginning of keys that OpenSSH has not encrypted.
    const OPEN: &str = "b3BlbnNzaC1rZXktdjEAAAAABG5vbmU";
    let is_closed = key.contains("ENCRYPTED") || (key.contains("BEGIN OPENSSH") && !key.contains(OPEN));
    match key.contains("PRIVATE KEY-----") {
        false => Err("not an OpenSSH private key: use the file without the .pub extension"),
        true if is_closed => {
            Err("the key has a passphrase: use `ssh-keygen` to create a key without one for backups")
        }
        true => Ok(()),
    }
}

/// Merges the lines of a file with flags, which take precedence.
fn merge(
    file: &str,
    flags: &[String],
    own: &dyn Fn(&str) -> Option<String>,
) -> Result<BTreeMap<String, String>, String> {
    let lines = file.lines().map(str::trim).filter(|line| !line.is_empty() && !line.starts_with('#'));
    let mut login = BTreeMap::new();
    for entry in
        lines.map(|line| line.strip_prefix("export ").unwrap_or(line)).chain(flags.iter().map(String::as_str))
    {
        let (name, value) = match entry.split_once('=') {
            Some((name, value)) => (name.trim(), value.trim().trim_matches(['"', '\'']).to_owned()),
            None => (entry, own(entry).ok_or_else(|| format!("{entry} is not set in the environment"))?),
        };
        if name.is_empty() || !name.bytes().all(|letter| letter.is_ascii_alphanumeric() || letter == b'_') {
            // The text may be a secret.
            return Err("--login and --login-file need entries such as AWS_ACCESS_KEY_ID=VALUE".into());
        }
        login.insert(name.to_ascii_uppercase(), value);
    }
    Ok(login)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn logins_are_read_as_people_save_them() {
        let own = |name: &str| (name == "TOKEN").then(|| "t".to_owned());
        let file = "# of minio\nexport AWS_ACCESS_KEY_ID=\"a b\"\n\n aws_secret_access_key = x=y \n";
        let login = merge(file, &["TOKEN".into(), "AWS_ACCESS_KEY_ID=c".into()], &own).unwrap();
        let expected = [("AWS_ACCESS_KEY_ID", "c"), ("AWS_SECRET_ACCESS_KEY", "x=y"), ("TOKEN", "t")];
        assert_eq!(login, expected.map(|(name, value)| (name.to_owned(), value.to_owned())).into());
        assert_eq!(merge("", &["OTHER".into()], &own).unwrap_err(), "OTHER is not set in the environment");
        assert!(!merge("s3cr+t=x", &[], &own).unwrap_err().contains("s3cr"));
    }

    #[test]
    fn keys_that_no_node_can_use_are_refused() {
        let openssh = |start: &str| format!("-----BEGIN OPENSSH PRIVATE KEY-----\r\n{start}AAAA\r\n");
        assert_eq!(check_key(&openssh("b3BlbnNzaC1rZXktdjEAAAAABG5vbmUAAAAEbm9u")), Ok(()));
        assert_eq!(check_key("-----BEGIN RSA PRIVATE KEY-----\nMIIE\n"), Ok(()));
        let closed = [
            openssh("b3BlbnNzaC1rZXktdjEAAAAACmFlczI1Ni1jdHIA"),
            "-----BEGIN ENCRYPTED PRIVATE KEY-----\nMIIF\n".into(),
        ];
        assert!(closed.iter().all(|key| check_key(key).unwrap_err().contains("has a passphrase")));
        assert!(check_key("ssh-ed25519 AAAAC3Nz me@laptop\n").unwrap_err().contains("without the .pub"));
    }
}
