//! Conversion of a string or a list of strings into keys.

/// One or more limit keys: a string or a list of strings.
///
/// ```
/// # let client = sluice::client::Client::embedded([("matlab", 2)])?;
/// client.concurrency("matlab");
/// client.concurrency(["matlab", "db"]);
/// client.concurrency(vec!["matlab".to_owned()]);
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
pub trait Keys {
    /// Returns the keys unmodified.
    fn keys(self) -> Vec<String>;
}

impl Keys for &str {
    fn keys(self) -> Vec<String> {
        vec![self.to_owned()]
    }
}

impl Keys for String {
    fn keys(self) -> Vec<String> {
        vec![self]
    }
}

impl<T: AsRef<str>, const N: usize> Keys for [T; N] {
    fn keys(self) -> Vec<String> {
        self.iter().map(|key| key.as_ref().to_owned()).collect()
    }
}

impl<T: AsRef<str>> Keys for &[T] {
    fn keys(self) -> Vec<String> {
        self.iter().map(|key| key.as_ref().to_owned()).collect()
    }
}

impl<T: AsRef<str>> Keys for &Vec<T> {
    fn keys(self) -> Vec<String> {
        self.as_slice().keys()
    }
}

impl<T: AsRef<str>> Keys for Vec<T> {
    fn keys(self) -> Vec<String> {
        self.as_slice().keys()
    }
}
