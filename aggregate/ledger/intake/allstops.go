package intake

import (
	"context"
	"errors"
	"math"
	"time"

	"github.com/nats-io/nats.go/jetstream"
	"golang.org/x/sync/errgroup"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/archive"
	"github.com/effectd/effectd/events/wire"
)

const (
	// concurrentQueues is how many principals' queues are read at a time.
	concurrentQueues = 16
	// firstListingTimeout is short, because a stream that is electing a leader drops requests silently.
	firstListingTimeout = time.Second
	stopsRetryInterval  = 100 * time.Millisecond
)

// LogAllStops is like [Intake.LogStops] for every tenant, and also for the restored requests. It
// retries until `patience` has passed since the first failure. A queue that is disabled or missing
// has no corrections.
func (i *Intake) LogAllStops(ctx context.Context, restored []archive.Message, patience time.Duration) error {
	var giveUp <-chan time.Time
	for timeout := firstListingTimeout; i.canLogStops() && i.Off() == ""; timeout = min(2*timeout, apiTimeout) {
		err := errors.Join(i.logRestoredStops(ctx, restored), i.logQueuedStops(ctx, timeout))
		if err == nil {
			return nil
		}
		// An untrusted clock also prevents claims, so giving up would gain nothing.
		refusal, isRefusal := errors.AsType[*wire.Error](err)
		isClockUntrusted := isRefusal && refusal.Code == wire.ClockUntrusted
		if giveUp == nil || isClockUntrusted {
			giveUp = time.After(patience)
		}
		select {
		case <-time.After(stopsRetryInterval):
		case <-giveUp:
			return err
		case <-ctx.Done():
			return err
		}
	}
	return nil
}

func (i *Intake) logRestoredStops(ctx context.Context, restored []archive.Message) error {
	for _, m := range restored {
		c, isValid := callerFromSubject(m.Subject)
		if !isValid {
			continue
		}
		if refusal := (&worker{Intake: i, caller: c}).logStop(ctx, newRequest(c, m.Header, m.Data, m.Time, m.Seq)); refusal != nil {
			return refusal
		}
	}
	return nil
}

func (i *Intake) logQueuedStops(ctx context.Context, listingTimeout time.Duration) error {
	listing, cancel := context.WithTimeout(ctx, listingTimeout)
	defer cancel()
	_, state, err := i.listWaitingSubjects(listing)
	if errors.Is(err, jetstream.ErrStreamNotFound) {
		return nil
	}
	if err != nil {
		return err
	}
	return i.logStopsOf(ctx, state, func(events.Tenant) bool { return true })
}

// logStopsOf logs the stops of the listed queues of some tenants. A failure in one queue does not
// affect the others.
func (i *Intake) logStopsOf(ctx context.Context, listed jetstream.StreamState, includes func(events.Tenant) bool) error {
	var reading errgroup.Group
	reading.SetLimit(concurrentQueues)
	for subject := range listed.Subjects {
		c, isValid := callerFromSubject(subject)
		if !isValid || !includes(c.Tenant) {
			continue
		}
		reading.Go(func() error {
			_, err := (&worker{Intake: i, caller: c}).logStops(ctx, listed.LastSeq, math.MaxInt)
			return err
		})
	}
	return reading.Wait()
}
