package embedded

import (
	"context"
	"errors"
	"maps"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/embedded/internal/capacity"
	"github.com/effectd/effectd/embedded/internal/leadership"
	"github.com/effectd/effectd/embedded/internal/monitor"
	"github.com/effectd/effectd/embedded/internal/notify"
	"github.com/effectd/effectd/embedded/internal/provision"
	"github.com/effectd/effectd/embedded/natsserver"
	"github.com/effectd/effectd/embedded/site"
	"github.com/effectd/effectd/events/base/wait"
	"github.com/effectd/effectd/events/wire"
)

// consumerStreams are the streams on which a node provides consumers.
var consumerStreams = []string{wire.LogStream, wire.FeedStream, wire.HeadStream, wire.DenialStream}

const (
	missingConsumerCheck = "consumer_missing"
	// missingConsumerGrace outlasts the election of a consumer's leader, during which it is not listed.
	missingConsumerGrace = 30 * time.Second
)

// A consumerWatch keeps track of the consumers that the node provides.
type consumerWatch struct {
	dir      *site.Directory
	js       jetstream.JetStream
	ledger   *leadership.Authority
	registry *provision.Registry
	recreate func(context.Context) error
	problems *monitor.Problems

	recreated atomic.Pointer[[]monitor.RecreatedConsumer] // nil until the first inspection
}

func (w *consumerWatch) describe(v *monitor.View) {
	if all := w.recreated.Load(); all != nil {
		v.RecreatedConsumers = *all
	}
}

// run finds the consumers that have been deleted or recreated, until ctx is canceled. The leader
// recreates those of the users, and the notifier its own.
func (w *consumerWatch) run(ctx context.Context) {
	latest := map[string]provision.Inspection{}
	for ok := true; ok; ok = wait.For(ctx, wait.UntilTick(capacity.AuxInterval)) {
		w.inspectConsumers(ctx, latest)
		if !w.ledger.IsLeader() || !lacksUserConsumer(latest) {
			w.problems.Clear(missingConsumerCheck)
		} else if w.recreateConsumers(ctx) {
			w.inspectConsumers(ctx, latest)
		}
		w.recreated.Store(new(w.listRecreatedConsumers(latest)))
	}
}

// inspectConsumers updates the inspection of each stream that responds.
func (w *consumerWatch) inspectConsumers(ctx context.Context, latest map[string]provision.Inspection) {
	ctx, cancel := context.WithTimeout(ctx, capacity.AuxInterval)
	defer cancel()
	for _, stream := range consumerStreams {
		found, err := w.registry.Inspect(ctx, w.js, stream)
		if err == nil || errors.Is(err, jetstream.ErrStreamNotFound) {
			latest[stream] = found
		}
	}
}

func lacksUserConsumer(latest map[string]provision.Inspection) bool {
	for _, found := range latest {
		if slices.ContainsFunc(found.Missing, func(name string) bool { return !isNotifierConsumer(name) }) {
			return true
		}
	}
	return false
}

func isNotifierConsumer(name string) bool { return strings.HasPrefix(name, notify.ConsumerPrefix) }

// recreateConsumers reports whether every user has a consumer again.
func (w *consumerWatch) recreateConsumers(ctx context.Context) bool {
	err := w.recreate(ctx)
	if err == nil || ctx.Err() != nil {
		w.problems.Clear(missingConsumerCheck)
		return err == nil
	}
	w.dir.Options.Logger.Warn("cannot create a missing consumer; retrying", "error", err)
	w.problems.Raise(monitor.Problem{Check: missingConsumerCheck, Warning: true, After: missingConsumerGrace,
		Message: "the consumer of an auditor or operator is missing, and the NATS server does not create it; the leader's log has the error"})
	return false
}

// listRecreatedConsumers returns the recreated consumers of the notifier and of the current users.
func (w *consumerWatch) listRecreatedConsumers(latest map[string]provision.Inspection) (all []monitor.RecreatedConsumer) {
	for _, stream := range consumerStreams {
		recreated := latest[stream].Recreated
		for _, name := range slices.Sorted(maps.Keys(recreated)) {
			if user, isOwned := w.findConsumerOwner(name); isOwned || isNotifierConsumer(name) {
				all = append(all, monitor.RecreatedConsumer{Name: name, Stream: stream, User: user, At: recreated[name]})
			}
		}
	}
	return all
}

func (w *consumerWatch) findConsumerOwner(name string) (aggregate.Caller, bool) {
	for _, u := range w.ledger.State().Users() {
		if name == natsserver.AuditConsumer(u.Tenant, u.Principal) || name == natsserver.DenialConsumer(u.Tenant, u.Principal) {
			return aggregate.Caller{Tenant: u.Tenant, Principal: u.Principal}, true
		}
	}
	return aggregate.Caller{}, false
}
