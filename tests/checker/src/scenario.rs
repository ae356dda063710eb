//! Parses the scenarios in `tests/scenarios` into commands and expected outcomes, for the
//! simulation and for a real control plane.
//!
//! The core must reproduce a transcript exactly. The other two runners write statuses at different
//! times, so they compare only the outcome: each limit's holders and tokens, the pods allowed to
//! run, claim phases, and user-facing messages.

use std::collections::{BTreeMap, BTreeSet};

/// One file: steps in the order in which they are played.
#[derive(Clone, Debug)]
pub struct Scenario {
    /// Name of the file.
    pub name: String,
    /// Its blocks.
    pub steps: Vec<Step>,
}

/// Commands, and the state of the cluster after all of them have had their effect.
#[derive(Clone, Debug)]
pub struct Step {
    /// Each command as a list of words.
    pub commands: Vec<Vec<String>>,
    /// The state at the end of the step.
    pub outcome: Outcome,
    /// Reasons of what people are reasons during the step.
    pub reasons: BTreeSet<String>,
}

/// The state of the cluster at the end of a step.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Outcome {
    /// Each limit and lock there is. The limit of a worker is called `family--worker`.
    pub limits: BTreeMap<String, Held>,
    /// Pods without our gate, ended ones included.
    pub open: BTreeSet<String>,
    /// Phases of claims that exist. For a claim that holds, also its lease and lock delay.
    pub claims: BTreeMap<String, String>,
}

/// What is held of a limit.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Held {
    /// Slots in use.
    pub in_use: i64,
    /// Holders, adopted ones included, each with its token. A story numbers tokens in the order in which they appear.
    pub holders: BTreeMap<String, u64>,
}

impl Scenario {
    /// Reads a story; its transcript must be one that the core wrote.
    pub fn read(name: &str, text: &str) -> Self {
        let mut steps = Vec::new();
        let mut outcome = Outcome::default();
        for block in blocks(text) {
            let commands: Vec<Vec<String>> = block.0.iter().map(|line| words(line)).collect();
            commands.iter().for_each(|command| outcome.expect(command));
            block.1.iter().for_each(|line| outcome.follow(line));
            outcome.end_deleted(&commands);
            let reasons = block
                .1
                .iter()
                .filter_map(|line| line.strip_prefix("tells: "));
            steps.push(Step {
                commands,
                outcome: outcome.clone(),
                reasons: reasons.filter_map(first_word).collect(),
            });
        }
        let name = name.to_owned();
        Self { name, steps }
    }

    /// Whether any of these words is in a command.
    pub fn uses(&self, words: &[&str]) -> bool {
        let mut used = self.steps.iter().flat_map(|step| &step.commands).flatten();
        used.any(|word| words.contains(&word.as_str()))
    }
}

impl Step {
    /// Whether its commands only let time pass.
    pub fn only_waits(&self) -> bool {
        let mut verbs = self.commands.iter().filter_map(|command| command.first());
        verbs.all(|verb| verb == "advance")
    }

    /// How much time passes in it, in seconds.
    pub fn seconds(&self) -> u64 {
        let advances = self
            .commands
            .iter()
            .filter(|it| it.first().is_some_and(|verb| verb == "advance"));
        advances
            .filter_map(|it| it.get(1)?.parse::<u64>().ok())
            .sum()
    }
}

/// Commands and transcript of each block.
fn blocks(text: &str) -> Vec<(Vec<&str>, Vec<&str>)> {
    let mut blocks = vec![(Vec::new(), Vec::new())];
    let mut in_transcript = false;
    for line in text.lines() {
        let last = blocks.len() - 1;
        if line == "----" {
            in_transcript = true;
        } else if in_transcript && line.is_empty() {
            in_transcript = false;
            blocks.push((Vec::new(), Vec::new()));
        } else if in_transcript {
            blocks[last].1.push(line.trim());
        } else if !line.is_empty() && !line.starts_with('#') {
            blocks[last].0.push(line);
        }
    }
    blocks.retain(|(commands, _)| !commands.is_empty());
    blocks
}

fn words(line: &str) -> Vec<String> {
    line.split_whitespace().map(str::to_owned).collect()
}

fn first_word(text: &str) -> Option<String> {
    text.split_whitespace().next().map(str::to_owned)
}

impl Outcome {
    /// The same outcome with all tokens set to 0.
    pub fn without_tokens(&self) -> Self {
        let mut plain = self.clone();
        let holders = plain
            .limits
            .values_mut()
            .flat_map(|it| it.holders.values_mut());
        holders.for_each(|number| *number = 0);
        plain
    }

    /// What a command changes by itself, before the controller acts.
    fn expect(&mut self, command: &[String]) {
        let [verb, name, ..] = command else { return };
        match verb.as_str() {
            "limit" | "lock" => {
                self.limits.insert(name.clone(), Held::default());
            }
            "delete-limit" => {
                self.limits.remove(name);
            }
            "claim" => {
                self.claims.insert(name.clone(), "Pending".to_owned());
            }
            "strip-gate" => {
                self.open.insert(name.clone());
            }
            "pod" if command.iter().any(|option| option == "no-gate") => {
                self.open.insert(name.clone());
            }
            "delete" => {
                self.open.remove(name);
                self.claims.remove(name);
            }
            _ => {}
        }
    }

    /// The transcript does not show when a person deletes something. What
    /// the step deleted and did not create again is gone at its end.
    fn end_deleted(&mut self, commands: &[Vec<String>]) {
        for (at, command) in commands.iter().enumerate() {
            let [verb, name] = &command[..] else { continue };
            let mut later = commands[at..].iter().skip(1);
            if verb == "delete" && !later.any(|it| it.get(1) == Some(name)) {
                self.open.remove(name);
                self.claims.remove(name);
            }
        }
    }

    /// What a line of the transcript changes.
    fn follow(&mut self, line: &str) {
        let words: Vec<&str> = line.split([' ', ':']).collect();
        let phase = match words[..] {
            ["writes", ..] => {
                let about = line
                    .splitn(3, ' ')
                    .nth(2)
                    .and_then(|it| it.split_once(": "));
                if let Some((key, change)) = about {
                    self.limits.entry(name_of(key)).or_default().follow(change);
                }
                return;
            }
            ["creates" | "deletes", ..] => {
                let name = name_of(line.rsplit(' ').next().unwrap_or_default());
                self.limits.remove(&name);
                if words[0] == "creates" {
                    self.limits.insert(name, Held::default());
                }
                return;
            }
            ["opens", "the", "gate", "of", name, ..] => {
                self.open.insert(name.to_owned());
                return;
            }
            [name, "is", "gone"] => {
                self.claims.remove(name);
                return;
            }
            ["grants", name, ..] => {
                let terms = line.split_once(" for ").map_or("", |(_, terms)| terms);
                let phase = format!("Granted for {terms}");
                self.claims.insert(name.to_owned(), phase);
                return;
            }
            ["revokes", name, ..] => (name, "Revoked"),
            ["says", "of", name, _, phase] => (name, phase),
            _ => return,
        };
        self.claims.insert(phase.0.to_owned(), phase.1.to_owned());
    }
}

/// The object's name: `ns/gpu:w1` is `gpu--w1`.
fn name_of(key: &str) -> String {
    let name = key.split_once('/').map_or(key, |(_, name)| name);
    name.replace(':', "--")
}

impl Held {
    /// What a write changes, as in `+a Slots(1) t1 attempt 0; -b; 1 in use, 0 waiting`. Slot
    /// names may follow the token, as in `t1 [amber]`.
    fn follow(&mut self, change: &str) {
        for part in change.split("; ") {
            let words: Vec<&str> = part.split(' ').collect();
            match words[..] {
                ["counts", name] => {
                    self.holders.insert(name.to_owned(), 0);
                }
                [count, "in", "use,", ..] => self.in_use = count.parse().unwrap_or_default(),
                [name, _, token, .., "attempt", _] => {
                    let token = token.trim_start_matches('t').parse().unwrap_or_default();
                    let name = name.trim_start_matches('+').to_owned();
                    self.holders.insert(name, token);
                }
                [name] if name.starts_with('-') => {
                    self.holders.remove(&name[1..]);
                }
                _ => {}
            }
        }
        // A limit that was created again begins without holders. The transcript does not list those of the former limit.
        if self.in_use == 0 {
            self.holders.clear();
        }
    }
}
