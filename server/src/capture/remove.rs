//! `--remove`.

use ottla_connectors::exact_copies::{Source, drop_slot, has_own_slot, undo_changes};

use super::pipeline::Pipeline;
use super::print_line;

/// Ends a capture, and undoes its changes to the source. The connectors go first, since a running
/// one would make those changes again.
pub(super) fn run(pipeline: &Pipeline) -> Result<(), String> {
    let name = &pipeline.name;
    let slot = pipeline.slot();
    let Some(keys) = &pipeline.source else {
        return Err(pipeline.not_found_message());
    };
    let mut url = Source::url(keys)?;
    if url.contains('?') {
        url = format!("'{url}'");
    }
    let again = format!("`ottla capture {url} --name {name} --remove`");
    if pipeline.node_failure.is_none() && !pipeline.is_foreign {
        pipeline.delete()?;
    }

    let dropped = Source::open(keys).and_then(|mut source| {
        let had_slot = has_own_slot(&mut source)?;
        if had_slot && !pipeline.exists && source.is_streamed()? {
            return Err(if pipeline.is_foreign {
                "the node is reading it under another address, so leave SOURCE out".to_owned()
            } else {
                "a node is reading it, which --url has to name".to_owned()
            });
        }
        drop_slot(&mut source)?;
        Ok((source, had_slot))
    });
    let (mut source, had_slot) = dropped.map_err(|why| {
        format!(
            "the slot {slot} still keeps the source's log: {why}. To drop it, run {again}, or \
             SELECT pg_drop_replication_slot('{slot}') in the source"
        )
    })?;

    let removal = undo_changes(&mut source)
        .map_err(|why| format!("the slot {slot} is dropped, but {why}. To finish, run {again}"))?;

    if had_slot {
        print_line(&format!(
            "The capture {name} has ended, and its slot is dropped. Its copies stay as they are."
        ));
    } else if pipeline.exists {
        print_line(&format!(
            "The capture {name} has ended. The source had no slot {slot}."
        ));
    } else {
        print_line(&format!(
            "This database has no slot {slot}. pg_replication_slots lists all of the server's."
        ));
    }

    if pipeline.is_foreign {
        print_line(&format!(
            "The node's capture {name} reads another database, and goes on."
        ));
    }

    if !removal.done.is_empty() {
        print_line("This was run in the source:");
        for statement in &removal.done {
            print_line(&format!("  {statement}"));
        }
    }

    for sentence in &removal.kept {
        print_line(sentence);
    }
    if !removal.left.is_empty() {
        print_line("-- To undo the rest, an administrator can run this in the source:");
        for statement in &removal.left {
            print_line(statement);
        }
    }

    if had_slot && let Some(why) = &pipeline.node_failure {
        print_line(&format!("The node was not told ({why})."));
        print_line("If it runs again, repeat this command to delete the capture's connectors.");
    }
    Ok(())
}
