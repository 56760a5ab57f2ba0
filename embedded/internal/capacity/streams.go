package capacity

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/embedded/internal/monitor"
	"github.com/effectd/effectd/embedded/natsserver"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/wait"
	"github.com/effectd/effectd/events/wire"
	"github.com/effectd/effectd/projector/feed"
)

// auxStats is the latest measurement of the auxiliary streams.
type auxStats struct {
	limits []monitor.Limit
	behind uint64        // events that are not in the feed yet
	late   time.Duration // how long the oldest unpublished event has been waiting

	consumers     []monitor.AuditConsumer
	oldestPayload time.Time
	payloadLimit  int64 // of the stream, or zero if it has not responded
}

// AuxInterval is how often the auxiliary streams are measured.
const AuxInterval = 5 * time.Second

// MeasureAuxStreams measures the auxiliary streams until ctx is canceled.
func (c *Meter) MeasureAuxStreams(ctx context.Context, js jetstream.JetStream) {
	var backlog feedLag
	var replicas monitor.Replicas
	var growAfter time.Time
	for ok := true; ok; ok = wait.For(ctx, wait.UntilTick(AuxInterval)) {
		stats := c.readAuxStats(ctx, js, &backlog)
		c.aux.Store(stats)
		if stats.payloadLimit > 0 && time.Now().After(growAfter) {
			growAfter = time.Now().Add(c.growPayloadStore(ctx, js, stats.payloadLimit))
		}
		if c.Server == nil {
			c.checkReplicas(ctx, js, &replicas)
		}
	}
}

// checkReplicas raises a problem if a server in the cluster does not have an up-to-date replica of
// the log. If the log's stream cannot be queried, the result of the previous check stays in effect.
func (c *Meter) checkReplicas(ctx context.Context, js jetstream.JetStream, replicas *monitor.Replicas) {
	ctx, cancel := context.WithTimeout(ctx, AuxInterval)
	defer cancel()
	s, err := js.Stream(ctx, wire.LogStream)
	if err != nil {
		return
	}
	if problem, found := replicas.Observe(s.CachedInfo()); found {
		c.Monitor.Raise(problem)
	} else {
		c.Monitor.Clear("replicas")
	}
}

// readAuxStats queries each auxiliary stream. If a stream does not respond, its limits are omitted.
// If the feed does not respond, its previous lag is kept.
func (c *Meter) readAuxStats(ctx context.Context, js jetstream.JetStream, backlog *feedLag) *auxStats {
	ctx, cancel := context.WithTimeout(ctx, AuxInterval)
	defer cancel()
	b := &auxStats{}
	if before := c.aux.Load(); before != nil {
		b.behind, b.late, b.consumers = before.behind, before.late, before.consumers
	}
	if s, err := js.Stream(ctx, wire.PayloadStream); err == nil {
		i := s.CachedInfo()
		b.oldestPayload, b.payloadLimit = i.State.FirstTime, i.Config.MaxBytes
		b.limits = append(b.limits, newLimit("payload_bytes", int64(i.State.Bytes), i.Config.MaxBytes, "new effects with a protected payload are refused"))
	}
	if s, err := js.Stream(ctx, wire.RequestStream); err == nil {
		b.limits = append(b.limits, readQueueUsage(ctx, s)...)
	}
	if c.NoFeed {
		return b
	}
	head := c.Store.Projection.State().Head()
	last, end := uint64(0), head.Events
	s, err := js.Stream(ctx, wire.FeedStream)
	if err == nil {
		last = feed.CountPublished(s.CachedInfo(), head.FeedOffset)
	}
	if err == nil || errors.Is(err, jetstream.ErrStreamNotFound) {
		b.behind, b.late = max(end, last)-last, backlog.observe(last, end, time.Now())
	}
	b.consumers = measureAuditConsumers(ctx, js, c.Store.Projection.State().Users(), b.consumers)
	return b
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

// measureAuditConsumers samples the auditors' consumers of the feed and the log. A consumer that cannot
// be queried keeps its previous sample.
func measureAuditConsumers(ctx context.Context, js jetstream.JetStream, users []events.User, before []monitor.AuditConsumer) (all []monitor.AuditConsumer) {
	auditors := slices.DeleteFunc(slices.Clone(users), func(u events.User) bool { return u.Role != events.RoleAuditor || !u.ReadsLog() && !u.LacksLogGrant() })
	if len(auditors) == 0 {
		return nil
	}
	for _, name := range []string{wire.FeedStream, wire.LogStream} {
		known, infos := map[aggregate.Caller]monitor.AuditConsumer{}, map[string]*jetstream.ConsumerInfo{}
		for _, c := range before {
			if c.Stream == name {
				known[c.User] = c
			}
		}
		stream, err := js.Stream(ctx, name)
		if err == nil {
			for info := range stream.ListConsumers(ctx).Info() {
				infos[info.Name] = info
			}
		}
		for _, u := range auditors {
			user := aggregate.Caller{Tenant: u.Tenant, Principal: u.Principal}
			if info := infos[natsserver.AuditConsumer(u.Tenant, u.Principal)]; info != nil {
				all = append(all, known[user].With(sampleConsumer(ctx, stream, user, info), time.Now()))
			} else if c, isKnown := known[user]; isKnown {
				all = append(all, c)
			}
		}
	}
	return all
}

func sampleConsumer(ctx context.Context, stream jetstream.Stream, user aggregate.Caller, info *jetstream.ConsumerInfo) monitor.ConsumerSample {
	state, config := stream.CachedInfo().State, stream.CachedInfo().Config
	offset := feed.OffsetOf(stream.CachedInfo()) // the numbers that a gap has skipped are neither a lag nor a loss
	ordinal := func(number uint64) uint64 { return max(number, offset) - offset }
	s := monitor.ConsumerSample{User: user, Stream: config.Name, Created: info.Created, First: ordinal(state.FirstSeq), Last: ordinal(state.LastSeq),
		Delivered: ordinal(info.Delivered.Stream), AckFloor: ordinal(info.AckFloor.Stream), Deliveries: info.Delivered.Consumer, Pending: uint64(info.NumAckPending)}
	oldest := max(s.AckFloor+1, s.First)
	if config.Name != wire.FeedStream || !s.IsInUse() || oldest > s.Last {
		return s
	}
	if config.MaxBytes > 0 {
		unread := float64(s.Last-oldest+1) / float64(s.Last-s.First+1)
		s.Retention = unread * float64(state.Bytes) / float64(config.MaxBytes)
	}
	if config.MaxAge > 0 {
		if m, err := stream.GetMsg(ctx, offset+oldest); err == nil {
			s.Retention = max(s.Retention, float64(time.Since(m.Time))/float64(config.MaxAge))
		}
	}
	return s
}
