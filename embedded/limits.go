package embedded

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/ledger"
	"github.com/effectd/effectd/embedded/internal/monitor"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wait"
	"github.com/effectd/effectd/events/wire"
)

// limits are the bounds of effectd.yaml at whose end something is refused. The feed and the denials
// have none: they drop their oldest. Who has too many requests in flight has so for a moment, and is
// counted when it is refused.
func (c *capacity) limits() []monitor.Limit {
	state := c.ledger.State()
	bounds := state.Head().Limits
	const taken = "no new effect is taken"
	all := []monitor.Limit{
		limitOf("effect_records", int64(state.EffectCount()), bounds.EffectRecords, taken),
		withReserve(limitOf("live_bytes", state.Held(), bounds.LiveBytes, taken), liveReserve(state)),
		limitOf("prepared_per_principal", mostPrepared(state), bounds.PreparedPerPrincipal, "a user gets no new effect prepared"),
	}
	if room := c.room.Load(); room > 0 {
		all = append(all, monitor.Limit{Name: "disk_reserve", Used: int64(c.config.DiskReserve), Bound: room, Own: true, Stops: taken,
			Says: fmt.Sprintf("%d MiB are free on the disk, and disk_reserve keeps %d", room>>20, c.config.DiskReserve>>20)})
	}
	if size := c.logSize.Load(); size != nil {
		all = append(all, withReserve(limitOf("log_bytes", size.used+ledger.Kept(state), size.most, taken), logPerEffect))
	}
	if c.spool != nil {
		spool := limitOf("spool_bytes", c.spool.Bytes(), int64(c.config.SpoolBytes), "this node sends nothing")
		spool.Own = true
		all = append(all, spool)
	}
	if b := c.beside.Load(); b != nil {
		all = append(all, b.limits...)
	}
	return all
}

// The free space that the ledger requires to admit one effect with a payload of 1 KiB. Larger effects
// are refused earlier, which [monitor.Refusals] reports.
const (
	logPerEffect  = 27 << 10
	livePerEffect = 22 << 10
)

// liveReserve returns the part of live_bytes that new effects cannot fill.
func liveReserve(s *aggregate.State) int64 {
	if s.Format() < 2 {
		return 0
	}
	return s.Head().Limits.LiveBytes/16 + livePerEffect
}

// withReserve counts bytes that must stay free as used, so that the ratio is 1 when refusals begin.
func withReserve(l monitor.Limit, bytes int64) monitor.Limit {
	if bytes > 0 {
		l.Used += bytes
		l.Says += fmt.Sprintf(", and a new effect needs %d to be free", bytes)
	}
	return l
}

func limitOf(name string, used, bound int64, stops string) monitor.Limit {
	return monitor.Limit{Name: name, Used: used, Bound: bound, Stops: stops, Says: fmt.Sprintf("%d of %d %s are used", used, bound, name)}
}

// mostPrepared is how many effects one user has that are not admitted, of the user with most of them.
func mostPrepared(s *aggregate.State) (most int64) {
	of := map[events.Actor]int64{}
	s.EachTotal(func(t *aggregate.Total) bool {
		who := events.ActorOf(t.Tenant, t.Principal)
		of[who] += t.Prepared + t.Permitted
		most = max(most, of[who])
		return true
	})
	return most
}

// besideLog is how the streams beside the log stood lately.
type besideLog struct {
	limits []monitor.Limit
	behind uint64        // events that the feed lacks
	late   time.Duration // for how long it has lacked one
}

// besideEvery is how often the streams beside the log are looked at.
const besideEvery = 5 * time.Second

// measureBeside looks at the streams beside the log until ctx ends.
func (c *capacity) measureBeside(ctx context.Context, js jetstream.JetStream) {
	var unfed lag
	var replicas monitor.Replicas
	for ok := true; ok; ok = wait.For(ctx, besideEvery) {
		c.beside.Store(c.lookBeside(ctx, js, &unfed))
		if c.server == nil {
			c.checkReplicas(ctx, js, &replicas)
		}
	}
}

// checkReplicas raises a problem while a server of the cluster lacks a current copy of the log. If
// the log does not respond, the previous result remains.
func (c *capacity) checkReplicas(ctx context.Context, js jetstream.JetStream, replicas *monitor.Replicas) {
	ctx, cancel := context.WithTimeout(ctx, besideEvery)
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

// lookBeside asks each stream. One that does not answer has no limits now, and of the feed that counts
// which was known before.
func (c *capacity) lookBeside(ctx context.Context, js jetstream.JetStream, unfed *lag) *besideLog {
	ctx, cancel := context.WithTimeout(ctx, besideEvery)
	defer cancel()
	b := &besideLog{}
	if before := c.beside.Load(); before != nil {
		b.behind, b.late = before.behind, before.late
	}
	if s, err := js.Stream(ctx, wire.PayloadStream); err == nil {
		i := s.CachedInfo()
		b.limits = append(b.limits, limitOf("payload_bytes", int64(i.State.Bytes), i.Config.MaxBytes, "no new effect with a protected payload is taken"))
	}
	if s, err := js.Stream(ctx, wire.RequestStream); err == nil {
		b.limits = append(b.limits, queueLimit(ctx, s))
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
		b.behind, b.late = max(end, last)-last, unfed.late(last, end, time.Now())
	}
	return b
}

// queueLimit is how full the queue of requests is: for all, or for the user who has most in it.
func queueLimit(ctx context.Context, s jetstream.Stream) monitor.Limit {
	i := s.CachedInfo()
	all := limitOf("request_bytes", int64(i.State.Bytes), i.Config.MaxBytes, "the queue takes no request")
	if i.State.Msgs == 0 {
		return all
	}
	if i, err := s.Info(ctx, jetstream.WithSubjectFilter(wire.RequestPrefix+">")); err == nil {
		for _, waiting := range i.State.Subjects {
			one := monitor.Limit{Name: all.Name, Used: int64(waiting), Bound: i.Config.MaxMsgsPerSubject, Stops: "the queue takes no request of a user",
				Says: fmt.Sprintf("%d requests of the user wait, and its share of request_bytes is %d", waiting, i.Config.MaxMsgsPerSubject)}
			if one.Ratio() > all.Ratio() {
				all = one
			}
		}
	}
	return all
}

// lag remembers how many events the log had and when, as far as the feed does not have them.
type lag []extent

type extent struct {
	events uint64
	at     time.Time
}

// longestLag bounds what a feed that stands still makes the node remember.
const longestLag = 1 << 12

// late is for how long a feed that ends at last has lacked an event of a log that has so many.
func (l *lag) late(last, events uint64, now time.Time) time.Duration {
	for len(*l) > 0 && (*l)[0].events <= last {
		*l = (*l)[1:]
	}
	if n := len(*l); events > last && n < longestLag && (n == 0 || (*l)[n-1].events < events) {
		*l = append(*l, extent{events, now})
	}
	if len(*l) == 0 {
		return 0
	}
	return now.Sub((*l)[0].at)
}
