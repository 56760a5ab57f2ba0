package embedded

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/ledger"
	"github.com/effectd/effectd/embedded/internal/monitor"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/wait"
	"github.com/effectd/effectd/events/wire"
)

// collectLimitUsage returns the current usage of each limit in effectd.yaml that causes requests to
// be refused once it is reached.
//
// The limits on the feed and denial streams are left out, because those streams drop their oldest
// messages when they are full. The limit on in-flight requests is also left out, because it is
// reached only briefly; the refusals that it causes are counted instead.
func (c *capacityMonitor) collectLimitUsage() []monitor.Limit {
	state := c.ledger.State()
	bounds := state.Head().Limits
	const refused = "new effects are refused"
	all := []monitor.Limit{
		newLimit("effect_records", int64(state.EffectCount()), bounds.EffectRecords, refused),
		withReserve(newLimit("live_bytes", state.Held(), bounds.LiveBytes, refused), liveReserve(state)),
	}
	all = append(all, preparedLimits(state)...)
	if free := c.diskFree.Load(); free > 0 {
		all = append(all, monitor.Limit{Name: "disk_reserve", Used: int64(c.config.DiskReserve), Bound: free, PerNode: true, Consequence: refused,
			Usage: fmt.Sprintf("%d MiB of disk space is free, and disk_reserve is %d MiB", free>>20, c.config.DiskReserve>>20)})
	}
	if size := c.logSize.Load(); size != nil {
		kept := ledger.Kept(state)
		l := newLimit("log_bytes", size.used+kept, size.capacity, refused)
		l.Usage += fmt.Sprintf(" (%d of them are reserved until the open effects end)", kept)
		all = append(all, withReserve(l, logBytesPerEffect))
	}
	if c.spool != nil {
		spool := newLimit("spool_bytes", c.spool.Bytes(), int64(c.config.SpoolBytes), "this node cannot send effects")
		spool.PerNode = true
		all = append(all, spool)
	}
	if b := c.aux.Load(); b != nil {
		all = append(all, b.limits...)
	}
	return all
}

// These constants are the number of bytes that must be free, in the log and in the live state, to
// admit one effect with a 1 KiB payload. Effects with larger payloads are refused sooner, and
// [monitor.Refusals] reports those refusals.
const (
	logBytesPerEffect  = 27 << 10
	liveBytesPerEffect = 22 << 10
)

// liveReserve returns the number of bytes of the `live_bytes` limit that are reserved and cannot be
// used by new effects.
func liveReserve(s *aggregate.State) int64 {
	if s.Format() < 2 {
		return 0
	}
	return max(s.Head().Limits.LiveBytes/16, s.BacklogReserve()) + liveBytesPerEffect
}

// withReserve returns l with the reserved bytes counted as used, so that the reported usage reaches
// 100% exactly when the ledger starts refusing effects.
func withReserve(l monitor.Limit, bytes int64) monitor.Limit {
	if bytes > 0 {
		l.Used += bytes
		l.Usage += fmt.Sprintf(", and a new effect requires %d bytes of free space", bytes)
	}
	return l
}

func newLimit(name string, used, bound int64, stops string) monitor.Limit {
	return monitor.Limit{Name: name, Used: used, Bound: bound, Consequence: stops, Usage: fmt.Sprintf("%d of %d %s are in use", used, bound, name)}
}

// preparedLimits returns each user's count of effects that have not been admitted yet. The first
// item belongs to no user, so that the limit's metric always exists.
func preparedLimits(s *aggregate.State) []monitor.Limit {
	const name = "prepared_per_principal"
	of, bound := map[aggregate.Caller]int64{}, s.Head().Limits.PreparedPerPrincipal
	s.EachTotal(func(t *aggregate.Total) bool {
		if n := t.Prepared + t.Permitted; n > 0 {
			of[aggregate.Caller{Tenant: t.Tenant, Principal: t.Principal}] += n
		}
		return true
	})
	all := []monitor.Limit{{Name: name, Bound: bound}}
	for who, n := range of {
		l := newLimit(name, n, bound, "a user cannot prepare new effects that have to wait")
		l.User, l.Usage = who, l.Usage+" by "+string(who.Principal)
		all = append(all, l)
	}
	return sortByUser(all)
}

func sortByUser(all []monitor.Limit) []monitor.Limit {
	slices.SortFunc(all, func(a, b monitor.Limit) int {
		return cmp.Or(cmp.Compare(a.User.Tenant, b.User.Tenant), cmp.Compare(a.User.Principal, b.User.Principal))
	})
	return all
}

// auxStats is the latest measurement of the auxiliary streams.
type auxStats struct {
	limits []monitor.Limit
	behind uint64        // events that are not in the feed yet
	late   time.Duration // how long the oldest unpublished event has been waiting

	consumers     []monitor.AuditConsumer
	oldestPayload time.Time
}

// auxInterval is how often the auxiliary streams are measured.
const auxInterval = 5 * time.Second

// measureAuxStreams measures the auxiliary streams until ctx is canceled.
func (c *capacityMonitor) measureAuxStreams(ctx context.Context, js jetstream.JetStream) {
	var backlog feedLag
	var replicas monitor.Replicas
	for ok := true; ok; ok = wait.For(ctx, wait.UntilTick(auxInterval)) {
		c.aux.Store(c.readAuxStats(ctx, js, &backlog))
		if c.server == nil {
			c.checkReplicas(ctx, js, &replicas)
		}
	}
}

// checkReplicas raises a problem if a server in the cluster does not have an up-to-date replica of
// the log. If the log's stream cannot be queried, the result of the previous check stays in effect.
func (c *capacityMonitor) checkReplicas(ctx context.Context, js jetstream.JetStream, replicas *monitor.Replicas) {
	ctx, cancel := context.WithTimeout(ctx, auxInterval)
	defer cancel()
	s, err := js.Stream(ctx, wire.LogStream)
	if err != nil {
		return
	}
	if problem, found := replicas.Observe(s.CachedInfo()); found {
		c.problems.Raise(problem)
	} else {
		c.problems.Clear("replicas")
	}
}

// readAuxStats queries each auxiliary stream. If a stream does not respond, its limits are omitted.
// If the feed does not respond, its previous lag is kept.
func (c *capacityMonitor) readAuxStats(ctx context.Context, js jetstream.JetStream, backlog *feedLag) *auxStats {
	ctx, cancel := context.WithTimeout(ctx, auxInterval)
	defer cancel()
	b := &auxStats{}
	if before := c.aux.Load(); before != nil {
		b.behind, b.late, b.consumers = before.behind, before.late, before.consumers
	}
	c.applyRaisedPayloadLimit(ctx, js)
	if s, err := js.Stream(ctx, wire.PayloadStream); err == nil {
		i := s.CachedInfo()
		b.oldestPayload = i.State.FirstTime
		b.limits = append(b.limits, newLimit("payload_bytes", int64(i.State.Bytes), i.Config.MaxBytes, "new effects with a protected payload are refused"))
	}
	if s, err := js.Stream(ctx, wire.RequestStream); err == nil {
		b.limits = append(b.limits, readQueueUsage(ctx, s)...)
	}
	if c.noFeed {
		return b
	}
	last, end := uint64(0), c.projection.State().Head().Events
	s, err := js.Stream(ctx, wire.FeedStream)
	if err == nil {
		last = s.CachedInfo().State.LastSeq
	}
	if err == nil || errors.Is(err, jetstream.ErrStreamNotFound) {
		b.behind, b.late = max(end, last)-last, backlog.observe(last, end, time.Now())
	}
	b.consumers = measureAuditConsumers(ctx, js, c.projection.State().Users(), b.consumers)
	return b
}

// applyRaisedPayloadLimit opens the payload store if payload_bytes was raised. The store resizes its
// stream when it is opened, which otherwise waits for the first protected payload.
func (c *capacityMonitor) applyRaisedPayloadLimit(ctx context.Context, js jetstream.JetStream) {
	if !c.ledger.HasWriter() || c.ledger.Distrusted() != "" || !c.ledger.State().Protects("") {
		return
	}
	if s, err := js.Stream(ctx, wire.PayloadStream); err == nil && s.CachedInfo().Config.MaxBytes < int64(c.config.PayloadBytes) {
		c.payloads.Off(ctx) // the next measurement tries again after a failure
	}
}

// readQueueUsage returns the usage of the request queue's overall limit, and of the limit of each
// user who has queued requests.
func readQueueUsage(ctx context.Context, s jetstream.Stream) []monitor.Limit {
	i := s.CachedInfo()
	all := []monitor.Limit{newLimit("request_bytes", int64(i.State.Bytes), i.Config.MaxBytes, "the queue refuses all requests")}
	if i.State.Msgs == 0 {
		return all
	}
	if i, err := s.Info(ctx, jetstream.WithSubjectFilter(wire.RequestPrefix+">")); err == nil {
		for subject, waiting := range i.State.Subjects {
			tenant, user, _ := strings.Cut(strings.TrimPrefix(subject, wire.RequestPrefix), ".")
			all = append(all, monitor.Limit{Name: "request_bytes", Used: int64(waiting), Bound: i.Config.MaxMsgsPerSubject, Consequence: "the queue refuses a user's new requests",
				User:  aggregate.Caller{Tenant: events.Tenant(tenant), Principal: events.Principal(user)},
				Usage: fmt.Sprintf("user %s has %d queued requests, and the per-user limit (queued_per_principal) is %d", user, waiting, i.Config.MaxMsgsPerSubject)})
		}
	}
	return sortByUser(all)
}

// feedLag tracks how far the feed is behind the log. Each sample records the number of events in
// the log at a point in time, and is dropped once the feed has published that many events.
type feedLag []lagSample

type lagSample struct {
	events uint64
	at     time.Time
}

// maxLagSamples limits the memory that a stalled feed uses.
const maxLagSamples = 1 << 12

// observe records the number of events in the log and in the feed. It returns how long the oldest
// unpublished event has been waiting.
func (l *feedLag) observe(last, events uint64, now time.Time) time.Duration {
	for len(*l) > 0 && (*l)[0].events <= last {
		*l = (*l)[1:]
	}
	if n := len(*l); events > last && n < maxLagSamples && (n == 0 || (*l)[n-1].events < events) {
		*l = append(*l, lagSample{events, now})
	}
	if len(*l) == 0 {
		return 0
	}
	return now.Sub((*l)[0].at)
}
