//! The modelled server's Jobs. They stay in JSON form, because only the HTTP interface serves them.

use serde_json::{Value, json};

use super::pod::time_text;
use super::{Change, Server, Writer};

impl Server {
    /// All Jobs.
    pub fn jobs(&self) -> impl Iterator<Item = &Value> {
        self.state.jobs.values()
    }

    /// Creates or replaces a Job.
    pub fn put_job(&mut self, by: Writer, mut job: Value) {
        let metadata = &mut job["metadata"];
        if metadata["uid"].is_null() {
            metadata["uid"] = json!(self.state.objects.fresh_uid("job").as_str());
            metadata["creationTimestamp"] = json!(time_text(self.clock()));
        }
        metadata["resourceVersion"] = json!(self.next_version().to_string());

        let name = metadata["name"].as_str().unwrap_or_default().to_owned();
        let before = self.state.jobs.insert(name, job.clone());
        let now = Some(job);
        self.record(by, Change::Job { before, now });
    }

    /// Deletes a Job, and leaves its pods running.
    pub fn delete_job(&mut self, name: &str) {
        let before = self.state.jobs.remove(name);
        self.next_version();
        self.record(Writer::User, Change::Job { before, now: None });
    }
}
