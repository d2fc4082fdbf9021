//! Compares a queue with a model that has one state for each offset, and reloads it from every
//! prefix of each step's changes.

use super::*;

const OFFSETS: u64 = 40;
const LOCK_MS: u64 = 3_000;
const DELAY_MS: u64 = 400;
const DELIVERIES_MAX: u32 = 3;
const LOCKED_MAX: usize = 12;

/// The numbers are deliveries, and the times milliseconds.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Job {
    Waiting { deliveries: u32, due: u64 },
    Locked { deliveries: u32, holder: u64, until: u64 },
    Dying,
    Finished,
}

struct Model {
    jobs: Vec<Job>,
    now: u64,
}

impl Model {
    fn failed(&self, deliveries: u32, at: u64) -> Job {
        if deliveries >= DELIVERIES_MAX {
            Job::Dying
        } else {
            Job::Waiting { deliveries, due: at + (DELAY_MS << (deliveries - 1)) }
        }
    }

    fn pass(&mut self, ms: u64) {
        self.now += ms;
        for offset in 0..self.jobs.len() {
            if let Job::Locked { deliveries, until, .. } = self.jobs[offset]
                && until <= self.now
            {
                self.jobs[offset] = self.failed(deliveries, until);
            }
        }
    }

    /// Returns whether the verdict is accepted.
    fn settle(&mut self, offset: u64, by: u64, verdict: Verdict) -> bool {
        let job = self.jobs[offset as usize];
        let Job::Locked { deliveries, holder, .. } = job else {
            return matches!(job, Job::Dying | Job::Finished)
                && matches!(verdict, Verdict::Accept | Verdict::Reject);
        };
        self.jobs[offset as usize] = match verdict {
            _ if holder != by => return false,
            Verdict::Accept | Verdict::Skip => Job::Finished,
            Verdict::Reject => Job::Dying,
            Verdict::Release => self.failed(deliveries, self.now),
            Verdict::GiveBack => Job::Waiting { deliveries: deliveries - 1, due: self.now },
            Verdict::Renew => Job::Locked { deliveries, holder, until: self.now + LOCK_MS },
        };
        true
    }

    /// Checks an answer, and follows it: which of the ready jobs a take gets is the coordinator's
    /// choice.
    fn follow(&mut self, exchange: &Exchange, answer: &Exchanged) {
        for Settlement { span, holder, verdict, .. } in &exchange.settlements {
            let verdict = Verdict::try_from(*verdict).expect("a verdict");
            let refused = Vec::from_iter(
                span.offsets().filter(|offset| !self.settle(*offset, *holder, verdict)),
            );
            assert_eq!(
                Vec::from_iter(answer.refused.iter().flat_map(|it| it.span.offsets())),
                refused
            );
        }
        let is_ready = |job: &&Job| matches!(job, Job::Waiting { due, .. } if *due <= self.now);
        let room =
            LOCKED_MAX - self.jobs.iter().filter(|job| matches!(job, Job::Locked { .. })).count();
        let possible =
            self.jobs.iter().filter(is_ready).count().min(room).min(exchange.count as usize);
        let has_last = self
            .jobs
            .iter()
            .filter(is_ready)
            .any(|job| matches!(job, Job::Waiting { deliveries: 2.., .. }));
        let taken = Vec::from_iter(
            locks(answer)
                .into_iter()
                .flat_map(|(offsets, delivery)| offsets.map(move |at| (at, delivery))),
        );
        assert!(
            taken.len() == possible || has_last && (1..possible).contains(&taken.len()),
            "{taken:?} of {possible}"
        );
        for (offset, delivery) in &taken {
            let job = &mut self.jobs[*offset as usize];
            assert!(
                matches!(*job, Job::Waiting { deliveries, due } if deliveries + 1 == *delivery && due <= self.now),
                "{job:?}"
            );
            assert!(
                *delivery < DELIVERIES_MAX || taken.len() == 1,
                "a last delivery comes with others"
            );
            *job = Job::Locked {
                deliveries: *delivery,
                holder: exchange.holder,
                until: self.now + LOCK_MS,
            };
        }
    }

    fn unfinished(&self) -> BTreeSet<u64> {
        (0..)
            .zip(&self.jobs)
            .filter(|(_, job)| **job != Job::Finished)
            .map(|(offset, _)| offset)
            .collect()
    }

    fn assert_counts(&self, progress: &Progress) {
        let count =
            |is: &dyn Fn(&Job) -> bool| self.jobs.iter().filter(|job| is(job)).count() as u64;
        assert_eq!(progress.locked, count(&|job| matches!(job, Job::Locked { .. })));
        assert_eq!(
            progress.delayed,
            count(&|job| matches!(job, Job::Waiting { due, .. } if *due > self.now))
        );
        assert_eq!(progress.dying, count(&|job| *job == Job::Dying));
        assert_eq!(progress.start, self.unfinished().first().copied().unwrap_or(OFFSETS));
    }
}

/// The offsets that a new coordinator with this state hands out or buries.
fn drained(state: &Map, now: Now) -> BTreeSet<u64> {
    let mut world = World { state: Map(state.0.clone()), now, ..World::new() };
    world.fail_over();
    world.pass(1);
    world.pass(LOCK_MS + 4 * DELAY_MS);
    let mut seen = BTreeSet::new();
    while let [(offsets, _)] = &locks(&world.exchange(take(99, 1, 0..OFFSETS)))[..] {
        assert!(seen.insert(offsets.start), "{offsets:?} comes twice");
        world.exchange(settle(99, offsets.clone(), Verdict::Accept));
    }
    seen.extend(world.bury_all());
    assert_eq!(world.progress().start, OFFSETS);
    seen
}

fn some_exchange(random: &mut fastrand::Rng, model: &Model) -> Exchange {
    let locked = (0..).zip(&model.jobs).filter_map(|(offset, job)| match job {
        Job::Locked { holder, .. } => Some((offset, *holder)),
        _ => None,
    });
    let guess = (random.u64(0..OFFSETS), random.u64(1..4));
    let (first, holder) =
        random.choice(Vec::from_iter(locked)).filter(|_| random.u8(..5) > 0).unwrap_or(guess);
    let verdicts = [
        Verdict::Accept,
        Verdict::Release,
        Verdict::Release,
        Verdict::Reject,
        Verdict::Renew,
        Verdict::GiveBack,
    ];
    let settled = settle(
        holder,
        first..OFFSETS.min(first + random.u64(1..4)),
        verdicts[random.usize(..verdicts.len())],
    );
    Exchange {
        settlements: settled.settlements,
        ..take(random.u64(1..4), random.u32(0..6), 0..OFFSETS)
    }
}

/// One step with several exchanges.
fn step(world: &mut World, model: &mut Model, random: &mut fastrand::Rng) {
    let before = model.unfinished();
    let mut outcome = Outcome::default();
    for _ in 0..random.u8(1..4) {
        let exchange = some_exchange(random, model);
        let request = Request::Queue(Box::new(Asked::Exchange(exchange.clone())));
        world.coordinator.take(
            world.now,
            &world.state,
            request,
            Waiting(0, Rc::default()),
            &mut outcome,
        );
        let Ok(Told::Exchanged(answer)) = told(outcome.answers.remove(0).1) else {
            panic!("no answer")
        };
        model.follow(&exchange, &answer);
    }
    world.coordinator.finish(world.now, &mut outcome);
    for change in std::mem::take(&mut outcome.changes) {
        world.keep(Outcome { changes: vec![change], ..Outcome::default() });
        let seen = drained(&world.state, world.now);
        assert!(seen.is_superset(&model.unfinished()), "a prefix loses a job: {seen:?}");
        assert!(seen.is_subset(&before), "a prefix repeats a finished job: {seen:?}");
    }
    world.keep(outcome);
    assert_eq!(drained(&world.state, world.now), model.unfinished());
}

#[test]
fn no_prefix_of_a_step_loses_or_revives_a_job() {
    for seed in 0..12 {
        let mut random = fastrand::Rng::with_seed(seed);
        let numbers = [LOCK_MS, DELAY_MS, DELIVERIES_MAX.into(), LOCKED_MAX as u64]
            .map(|number| number.to_string());
        let settings = [LOCK, RETRY_DELAY, DELIVERIES, MAX_LOCKED]
            .into_iter()
            .zip(numbers.iter().map(String::as_str));
        let mut world =
            World::with_queue(&Vec::from_iter(settings.chain([(DEAD_LETTER, "failed")])));
        let mut model =
            Model { jobs: vec![Job::Waiting { deliveries: 0, due: 0 }; OFFSETS as usize], now: 0 };
        for _ in 0..50 {
            step(&mut world, &mut model, &mut random);
            if random.u8(..4) == 0 {
                world
                    .bury_all()
                    .into_iter()
                    .for_each(|offset| model.jobs[offset as usize] = Job::Finished);
            }
            if random.u8(..10) == 0 {
                world.messages.clear();
                world.fail_over();
                world.progress();
                // A new coordinator knows the rest of a lock only roughly, so the holders renew.
                for (offset, job) in (0..).zip(&mut model.jobs) {
                    if let Job::Locked { until, holder, .. } = job {
                        world.exchange(settle(*holder, offset..offset + 1, Verdict::Renew));
                        *until = model.now + LOCK_MS;
                    }
                }
            }
            let ms = [1, 100, 700][random.usize(..3)];
            world.pass(ms);
            model.pass(ms);
            model.assert_counts(&world.progress());
        }
    }
}
