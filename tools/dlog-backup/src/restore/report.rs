//! Prints what a restore has done, or would do.

use super::RestoreArgs;
use super::plan::TopicPlan;
use super::survey::Inventory;
use crate::archive::batches::Extent;
use crate::{missing, selection};
use dlog_core::text;
use dlog_format::show::table;
use dlog_format::{out, units};
use serde_json::{Value, json};

/// Says how the restored topics will differ from those in the cluster that was backed up.
pub fn warn(plans: &[TopicPlan]) {
    let names = |is_meant: fn(&TopicPlan) -> bool| {
        Vec::from_iter(plans.iter().filter(|plan| is_meant(plan)).map(|plan| plan.name.clone()))
    };
    let fewer = names(|plan| plan.there.is_none() && plan.replicas < plan.topic.replicas);
    if !fewer.is_empty() {
        out::note(format!(
            "these topics get fewer replicas than before, because the cluster has too few nodes: \
             {}; once more nodes have joined: dlog topic alter NAME --replicas N",
            selection::list(&fewer)
        ));
    }
    for plan in plans {
        if let Some(count @ 1..) = plan.deleted_records {
            out::note(format!(
                "topic {}: {count} records that were trimmed or had expired come back, because an \
                 earlier backup saved them; retention counts their age from now",
                plan.name
            ));
        }
        if plan.deleted_left_out > 0 {
            out::note(format!(
                "topic {}: {} records that were trimmed or had expired stay out; --with-deleted \
                 brings them back into an empty topic",
                plan.name, plan.deleted_left_out
            ));
        }
        if plan.held_back > 0 {
            out::note(format!(
                "topic {}: {} records behind an open transaction stay out",
                plan.name, plan.held_back
            ));
        }
        if !plan.is_done() {
            for (key, value) in plan.withheld_retention().into_iter() {
                let set = text::command(
                    "dlog topic alter",
                    &[&plan.name],
                    &format!("--config {key}={value}"),
                );
                out::note(format!(
                    "warning: topic {} gets no limit, because its {key}={value} would delete \
                     restored records again; if that setting is right, run later: {set}",
                    plan.name
                ));
            }
        }
    }
    let unknown = names(|plan| plan.deleted_records.is_none());
    if !unknown.is_empty() {
        out::note(format!(
            "trimmed or expired records may come back, because the backup doesn't have the start \
             offsets of these topics: {}",
            selection::list(&unknown)
        ));
    }
}

/// Says what the backup may lack, because it was made from survivors or at several moments.
pub fn warn_of_gaps(survey: &Inventory) {
    if !survey.without_common_cut.is_empty() {
        out::note(format!(
            "warning: these topics weren't saved at one moment with the others and their groups, so \
             groups may be behind, and transactions may be there only in part: {}",
            selection::list(&survey.without_common_cut)
        ));
    }
    missing::warn(&survey.may_be_missing);
    if !survey.survivors.is_empty() {
        out::note(format!(
            "warning: this backup was made from survivors ({}), so what they hadn't received may \
             be missing: the last records, committed offsets, settings and users",
            selection::list(&Vec::from_iter(survey.survivors.iter().cloned()))
        ));
    }
}

pub fn print(args: &RestoreArgs, plans: &[TopicPlan], survey: &Inventory) -> anyhow::Result<()> {
    if args.output.is_json() {
        return out::json(&json!({
            "topics": Value::from_iter(plans.iter().map(topic_json)), "left_out": survey.left_out,
            "damaged": damaged_json(survey), "dry_run": args.dry_run,
            "may_be_missing": survey.may_be_missing, "survivors": survey.survivors,
            "without_common_cut": survey.without_common_cut, "standby": args.standby,
        }));
    }
    if args.dry_run {
        let row = |plan: &TopicPlan| {
            let records = plan.topic.records().to_string();
            let missing = plan.missing_records().to_string();
            let action = match plan.new_partitions {
                0 => plan.action().to_owned(),
                count => format!("{}, add {count} partitions", plan.action()),
            };
            vec![plan.name.clone(), records, units::show_bytes(plan.topic.bytes()), missing, action]
        };
        table::print(
            &["TOPIC", "RECORDS", "BYTES", "MISSING", "ACTION"],
            &Vec::from_iter(plans.iter().map(row)),
        )?;
        out::note("nothing was changed");
    } else if survey.problems() == 0 {
        let missing: u64 = plans.iter().map(TopicPlan::missing_records).sum();
        let there = plans.iter().filter(|plan| plan.is_done()).count();
        let restored = selection::topics(plans.len() - there);
        let there = if there > 0 {
            format!("; already present: {}", selection::topics(there))
        } else {
            String::new()
        };
        out::note(format!("restored {missing} records of {restored}{there}"));
    }
    Ok(())
}

fn topic_json(plan: &TopicPlan) -> Value {
    json!({
        "name": plan.name, "partitions": plan.topic.partitions.len(), "replicas": plan.replicas,
        "records": plan.topic.records(), "missing": plan.missing_records(), "action": plan.action(),
        "new_partitions": plan.new_partitions, "deleted_records": plan.deleted_records,
        "name_in_backup": plan.topic.name, "withheld_settings": plan.withheld_retention(),
        "deleted_left_out": plan.deleted_left_out, "held_back": plan.held_back,
    })
}

/// Names each damaged or missing file on standard error.
pub fn print_damage(survey: &Inventory) {
    survey.damaged.iter().for_each(|damage| out::note(format!("error: {damage}")));
    survey.bad_files.iter().for_each(|file| out::note(format!("error: {file}")));
}

pub fn damaged_json(survey: &Inventory) -> Value {
    let batches =
        survey.damaged.iter().map(|damage| damage_json(&damage.path, damage.intact, &damage.why));
    let files =
        survey.bad_files.iter().map(|file| damage_json(&file.path, Extent::default(), &file.why));
    batches.chain(files).collect()
}

fn damage_json(path: &str, intact: Extent, why: &str) -> Value {
    json!({
        "file": path,
        "byte": intact.bytes,
        "records": intact.records,
        "next_offset": intact.next_offset,
        "why": why,
    })
}
