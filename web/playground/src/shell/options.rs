//! The options of `set` and `bash`.

use super::Terminal;
use super::pasted::Origin;

/// The shell options that `set` and `bash` accept: `-e`, `-u`, `-x` and `-o pipefail`.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Options {
    /// `-e`
    pub exits_on_error: bool,
    /// `-u`
    pub refuses_unset: bool,
    /// `-x`
    pub traces: bool,
    /// `-o pipefail`
    pub fails_pipes: bool,
}

impl Options {
    /// Reads the options of a first line such as `#!/bin/bash -e`.
    pub(crate) fn of_script(text: &str) -> Result<Self, String> {
        let line = text
            .lines()
            .next()
            .filter(|line| line.starts_with("#!"))
            .unwrap_or_default();
        let after_shell = line
            .split_whitespace()
            .skip_while(|word| !word.ends_with("sh"))
            .skip(1);
        let mut options = Self::default();
        options.read(&Vec::from_iter(after_shell.map(str::to_owned)), "il-")?;
        Ok(options)
    }

    /// Applies the shell options, such as `-e` or `-o pipefail`, at the start of `words`, and
    /// returns the remaining words. Option letters listed in `skipped` are accepted without effect.
    pub(crate) fn read<'a>(
        &mut self,
        mut words: &'a [String],
        skipped: &str,
    ) -> Result<&'a [String], String> {
        while let Some(word) = words.first().filter(|word| word.starts_with(['-', '+'])) {
            words = &words[1..];
            for letter in word
                .chars()
                .skip(1)
                .filter(|letter| !skipped.contains(*letter))
            {
                let name = if letter == 'o' {
                    words.split_off_first()
                } else {
                    None
                };
                let option = match (letter, name.map_or("", String::as_str)) {
                    ('e', _) | (_, "errexit") => &mut self.exits_on_error,
                    ('u', _) | (_, "nounset") => &mut self.refuses_unset,
                    ('x', _) | (_, "xtrace") => &mut self.traces,
                    (_, "pipefail") => &mut self.fails_pipes,
                    _ => {
                        return Err(format!(
                            "{word}: the supported options are -e, -u, -x and -o pipefail"
                        ));
                    }
                };
                *option = word.starts_with('-');
            }
        }
        Ok(words)
    }
}

impl Terminal {
    /// Applies the shell options given to the `set` command. An invalid argument fails with exit
    /// code 2.
    pub(super) fn set_options(&mut self, arguments: &[String]) {
        // All variables are exported anyway, and there are no traps to inherit.
        match self.options.read(arguments, "aE") {
            Ok([]) => {}
            Ok([word, ..]) => {
                self.fail(2, &format!("set: {word}: expected an option or NAME=VALUE"));
            }
            Err(reason) => self.fail(2, &format!("set: {reason}")),
        }
    }

    /// Ends the running script after an error. Outside a script, it discards the rest of the
    /// command line and any pasted lines. Unlike bash, it does not close the terminal.
    pub(super) fn exit_on_error(&mut self) {
        if self.leave_script() {
            return;
        }
        self.abandon_line();
        self.ahead.retain(|line| line.origin == Origin::Keyboard);
        if self.options.exits_on_error {
            self.explain(
                "set -e: 명령이 실패해서 나머지 명령은 실행하지 않습니다. 끄려면 set +e를 입력합니다.",
                "set -e: a command has failed, so the remaining ones are skipped. set +e turns this off.",
            );
        }
    }
}
