package embedded

import (
	"context"
	"errors"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/embedded/internal/monitor"
	"github.com/effectd/effectd/embedded/internal/notify"
	"github.com/effectd/effectd/embedded/internal/provision"
	"github.com/effectd/effectd/embedded/natsserver"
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

// watchConsumers finds the consumers that have been deleted or recreated, until ctx is canceled. The leader
// recreates those of the users, and the notifier its own.
func (n *Node) watchConsumers(ctx context.Context) {
	latest := map[string]provision.Inspection{}
	for ok := true; ok; ok = wait.For(ctx, wait.UntilTick(auxInterval)) {
		n.inspectConsumers(ctx, latest)
		if !n.Writes() || !lacksUserConsumer(latest) {
			n.monitor.Clear(missingConsumerCheck)
		} else if n.recreateConsumers(ctx) {
			n.inspectConsumers(ctx, latest)
		}
		n.recreatedConsumers.Store(new(n.listRecreatedConsumers(latest)))
	}
}

// inspectConsumers updates the inspection of each stream that responds.
func (n *Node) inspectConsumers(ctx context.Context, latest map[string]provision.Inspection) {
	ctx, cancel := context.WithTimeout(ctx, auxInterval)
	defer cancel()
	for _, stream := range consumerStreams {
		found, err := n.consumers.Inspect(ctx, n.js, stream)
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
func (n *Node) recreateConsumers(ctx context.Context) bool {
	err := n.rules.SyncConsumers(ctx)
	if err == nil || ctx.Err() != nil {
		n.monitor.Clear(missingConsumerCheck)
		return err == nil
	}
	n.logger.Warn("cannot create a missing consumer; retrying", "error", err)
	n.monitor.Raise(monitor.Problem{Check: missingConsumerCheck, Warning: true, After: missingConsumerGrace,
		Message: "the consumer of an auditor or operator is missing, and the NATS server does not create it; the leader's log has the error"})
	return false
}

// listRecreatedConsumers returns the recreated consumers of the notifier and of the current users.
func (n *Node) listRecreatedConsumers(latest map[string]provision.Inspection) (all []monitor.RecreatedConsumer) {
	for _, stream := range consumerStreams {
		recreated := latest[stream].Recreated
		for _, name := range slices.Sorted(maps.Keys(recreated)) {
			if user, isOwned := n.findConsumerOwner(name); isOwned || isNotifierConsumer(name) {
				all = append(all, monitor.RecreatedConsumer{Name: name, Stream: stream, User: user, At: recreated[name]})
			}
		}
	}
	return all
}

func (n *Node) findConsumerOwner(name string) (aggregate.Caller, bool) {
	for _, u := range n.ledger.State().Users() {
		if name == natsserver.AuditConsumer(u.Tenant, u.Principal) || name == natsserver.DenialConsumer(u.Tenant, u.Principal) {
			return aggregate.Caller{Tenant: u.Tenant, Principal: u.Principal}, true
		}
	}
	return aggregate.Caller{}, false
}
