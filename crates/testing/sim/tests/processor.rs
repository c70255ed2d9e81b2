//! The simulated processor's queue.

use std::time::Duration;

use sim::{Processor, Random};

#[test]
fn steps_queue_and_a_long_one_gives_up_its_worker() {
    let (mut processor, mut random) = (Processor::default(), Random::new(1));
    let mut admit = |processor: &mut Processor| processor.admit(|| Duration::ZERO, &mut random);
    processor.set_step(Duration::from_micros(500));
    assert_eq!([admit(&mut processor), admit(&mut processor)], [None, Some(Duration::from_millis(1))]);
    processor.set_long_steps(Some((1.0, Duration::from_secs(1_000))));
    assert!(admit(&mut processor) > Some(Duration::from_secs(1)));
    processor.set_long_steps(None);
    assert_eq!(admit(&mut processor), Some(Processor::HAND_OVER + Duration::from_micros(1_500)));
}
