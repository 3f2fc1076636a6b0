//! [`Mode`]: permissions in the syntax of `chmod`, such as `755` or `u=rwX,go=rX`.

/// A change of a file's permissions.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Mode {
    Octal(u32),
    Symbolic(Vec<Change>),
}

/// One part of a symbolic mode, such as `go-w`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Change {
    /// Mask of the bits that belong to the user, the group or others.
    who: u32,
    how: char,
    what: String,
}

impl Mode {
    pub(super) fn parse(text: &str) -> Result<Mode, String> {
        let bad =
            || format!("invalid chmod parameter {text}: use octal (755) or symbolic notation (u=rwX,go=rX)");
        if text.bytes().all(|b| b.is_ascii_digit()) {
            let octal = u32::from_str_radix(text, 8).ok().filter(|mode| *mode <= 0o7777);
            return octal.map(Mode::Octal).ok_or_else(bad);
        }
        let change = |part: &str| {
            let at = part.find(['+', '-', '=']).ok_or_else(bad)?;
            let (who, rest) = part.split_at(at);
            let (how, what) = rest.split_at(1);
            let groups = who.chars().map(|c| match c {
                'u' => Ok(0o4700),
                'g' => Ok(0o2070),
                'o' => Ok(0o1007),
                'a' => Ok(0o7777),
                _ => Err(bad()),
            });
            let who = groups.collect::<Result<Vec<u32>, _>>()?.into_iter().fold(0, |all, one| all | one);
            let is_known = what.chars().all(|c| "rwxXstugo".contains(c));
            let who = if who == 0 { 0o7777 } else { who };
            let how = how.chars().next().ok_or_else(bad)?;
            if is_known { Ok(Change { who, how, what: what.to_owned() }) } else { Err(bad()) }
        };
        text.split(',').map(change).collect::<Result<_, _>>().map(Mode::Symbolic)
    }

    pub(super) fn of(&self, before: u32, is_dir: bool) -> u32 {
        match self {
            Mode::Octal(mode) => *mode,
            Mode::Symbolic(changes) => changes.iter().fold(before, |mode, change| change.of(mode, is_dir)),
        }
    }
}

impl Change {
    fn of(&self, before: u32, is_dir: bool) -> u32 {
        let copied = |shift: u32| {
            let bits = before >> shift & 7;
            bits << 6 | bits << 3 | bits
        };
        let bits = self.what.chars().fold(0, |all, c| {
            all | match c {
                'r' => 0o444,
                'w' => 0o222,
                'x' => 0o111,
                'X' if is_dir || before & 0o111 != 0 => 0o111,
                's' => 0o6000,
                't' => 0o1000,
                'u' => copied(6),
                'g' => copied(3),
                'o' => copied(0),
                _ => 0,
            }
        });
        match self.how {
            '+' => before | bits & self.who,
            '-' => before & !(bits & self.who),
            _ => before & !(self.who & 0o777) | bits & self.who,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn permissions_are_those_of_chmod() {
        for (text, before, is_dir, expected) in [
            ("755", 0o600, false, 0o755),
            ("+x", 0o644, false, 0o755),
            ("u=rwX,go=rX", 0o600, false, 0o644),
            ("u=rwX,go=rX", 0o600, true, 0o755),
            ("go-w", 0o666, false, 0o644),
            ("g=u", 0o640, false, 0o660),
            ("a=r", 0o777, false, 0o444),
            ("u+s,+t", 0o755, false, 0o5755),
        ] {
            let mode = Mode::parse(text).unwrap().of(before, is_dir);
            assert_eq!(mode, expected, "{text} of {before:o}: {mode:o}");
        }
        for bad in ["789", "77777", "x", "u+q", "", "z+x"] {
            assert!(Mode::parse(bad).is_err(), "{bad}");
        }
    }
}
