//! Escape sequences between double quotes. `\$` becomes `$$`, which stays a dollar sign when variables are replaced.

/// Replaces the sequences that Compose knows. Any other backslash stays.
pub(super) fn replace(mut text: &str) -> String {
    let mut out = String::new();
    while let Some((before, after)) = text.split_once('\\') {
        out.push_str(before);
        if let Some(digits) = after.strip_prefix('0') {
            let code = octal(digits);
            // Compose drops the 0 also without a valid code.
            out.push(code.unwrap_or('\\'));
            text = if code.is_some() { &digits[3..] } else { digits };
            continue;
        }
        let meaning = after.chars().next().and_then(meaning);
        out.push_str(meaning.unwrap_or("\\"));
        text = if meaning.is_some() { &after[1..] } else { after };
    }
    out + text
}

fn meaning(letter: char) -> Option<&'static str> {
    Some(match letter {
        'a' => "\x07",
        'b' => "\x08",
        'f' => "\x0c",
        'n' => "\n",
        'r' => "\r",
        't' => "\t",
        'v' => "\x0b",
        '$' => "$$",
        '"' => "\"",
        '\\' => "\\",
        _ => return None,
    })
}

/// Returns the character for the three octal digits with which a text begins.
fn octal(text: &str) -> Option<char> {
    let digits = text.get(..3).filter(|digits| digits.bytes().all(|byte| byte.is_ascii_digit()))?;
    u8::from_str_radix(digits, 8).ok().map(char::from)
}
