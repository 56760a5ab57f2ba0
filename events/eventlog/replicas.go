package eventlog

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/wait"
)

const (
	// maxPlacementTries limits how many consumers visitReplicas creates per replica. The consumers
	// are placed on random servers, so it can take several tries to get one on every server.
	maxPlacementTries = 20
	// maxCheckRounds limits how often CheckReplicas returns to the servers that it could not read. One
	// failure proves nothing about them: NATS may have placed the consumer on another, dead server,
	// and a pull gets "no responders" if it overtakes the new consumer's subscription.
	maxCheckRounds = 8
	// replicaBatchSize is the maximum number of messages to fetch from a replica at a time.
	replicaBatchSize = 32
	// A follower is reported as catching up only if it is behind at each of these looks.
	followerLooks    = 10
	followerInterval = 25 * time.Millisecond
)

// A Replica is the result of checking one server's replica of the log.
type Replica struct {
	Server string
	// Checked is false if the server is offline, is catching up, or did not respond.
	Checked bool
	// Damage describes the first damaged entry. It is empty if none was found.
	Damage string
}

// ReplicaCheck configures [Stream.CheckReplicas].
type ReplicaCheck struct {
	// Contents, if true, makes the check read every entry from every server. By default, a server's
	// entries are read only if it reports fewer entries than the leader. The default therefore
	// misses any damage that the server itself has not noticed.
	Contents bool
	// Pace, if not nil, is called after each batch of entries. It can sleep to throttle the check.
	Pace func()
}

// CheckReplicas verifies that each server stores the whole log with an unbroken hash chain. This is
// needed because NATS does not compare replicas, and reports a server as up to date even if its
// files are damaged.
//
// The results are sorted by server name. If the log has only one replica, there are no results. The
// client must have permission to create consumers.
func (s *Stream) CheckReplicas(ctx context.Context, c ReplicaCheck) ([]Replica, error) {
	info, err := s.fetchInfo(ctx)
	if err != nil || info.Config.Replicas <= 1 || info.Cluster == nil {
		return nil, err
	}
	if info.Cluster.Leader == "" {
		return nil, fmt.Errorf("%w: the stream has no leader", ErrUnavailable)
	}
	all := []Replica{{Server: info.Cluster.Leader}}
	for _, peer := range info.Cluster.Replicas {
		all = append(all, Replica{Server: peer.Name})
	}
	slices.SortFunc(all, func(a, b Replica) int { return strings.Compare(a.Server, b.Server) })
	first := uint64(1)
	if isPurgeable(info.Config) {
		first = max(info.State.FirstSeq, 1)
	}
	check := func(server string, consumer jetstream.Consumer) bool {
		r := &all[slices.IndexFunc(all, func(r Replica) bool { return r.Server == server })]
		var failed error
		if c.Contents || consumer.CachedInfo().NumPending < info.State.LastSeq-first+1 {
			r.Damage, failed = s.findDamage(ctx, server, consumer, first, info.State.LastSeq, c.Pace)
		}
		// rule out a concurrent purge, which looks like damage
		if r.Damage != "" && isPurgeable(info.Config) {
			if now, err := s.fetchInfo(ctx); err != nil || now.State.FirstSeq != info.State.FirstSeq {
				r.Damage, failed = "", errPurged
			}
		}
		r.Checked = failed == nil
		return true
	}
	isChecked := func(server string) bool {
		return slices.ContainsFunc(all, func(r Replica) bool { return r.Server == server && r.Checked })
	}
	for range maxCheckRounds {
		servers := slices.DeleteFunc(awaitFollowers(ctx, info, s.fetchInfo), isChecked)
		if len(servers) == 0 {
			break
		}
		err = s.visitReplicas(ctx, servers, first, check)
	}
	if err != nil && !slices.ContainsFunc(all, func(r Replica) bool { return r.Checked }) {
		return nil, err
	}
	return all, ctx.Err()
}

// currentServers returns the stream's leader and the followers that have caught up with it.
func currentServers(info *jetstream.StreamInfo) []string {
	if info.Cluster == nil || info.Cluster.Leader == "" {
		return nil
	}
	servers := []string{info.Cluster.Leader}
	for _, peer := range info.Cluster.Replicas {
		if peer.Current && !peer.Offline {
			servers = append(servers, peer.Name)
		}
	}
	return servers
}

// awaitFollowers is like [currentServers], but adds the followers that catch up shortly afterwards.
// NATS reports a follower as behind while even one append is on its way, which is normal under load.
func awaitFollowers(ctx context.Context, info *jetstream.StreamInfo, fetch func(context.Context) (*jetstream.StreamInfo, error)) []string {
	servers := currentServers(info)
	isAwaited := func(p *jetstream.PeerInfo) bool { return !p.Offline && !slices.Contains(servers, p.Name) }
	for range followerLooks {
		if !slices.ContainsFunc(info.Cluster.Replicas, isAwaited) || !wait.For(ctx, followerInterval) {
			break
		}
		now, err := fetch(ctx)
		if err != nil {
			break
		}
		for _, name := range currentServers(now) {
			if slices.ContainsFunc(info.Cluster.Replicas, func(p *jetstream.PeerInfo) bool { return p.Name == name && isAwaited(p) }) {
				servers = append(servers, name)
			}
		}
	}
	return servers
}

// visitReplicas creates a consumer on each of the given servers and passes it to `visit`. It stops
// early if `visit` returns false. The consumers start at sequence number `from`.
//
// NATS does not provide a way to send a request to a specific replica. However, it places an
// unreplicated consumer on one of the stream's servers at random, and that consumer reads from the
// server's local files.
func (s *Stream) visitReplicas(ctx context.Context, servers []string, from uint64, visit func(server string, c jetstream.Consumer) bool) error {
	for tries := maxPlacementTries * len(servers); tries > 0 && len(servers) > 0; tries-- {
		consumer, err := s.createConsumer(ctx, transientConsumerConfig(from))
		if err != nil {
			return s.wrapConnectionError(err)
		}
		more := true
		if placed := consumer.CachedInfo().Cluster; placed != nil {
			if i := slices.Index(servers, placed.Leader); i >= 0 {
				servers = slices.Delete(servers, i, i+1)
				more = visit(placed.Leader, consumer)
			}
		}
		s.deleteConsumer(consumer)
		if !more {
			break
		}
	}
	return nil
}

// errLostInTransit is returned when a consumer has sent a message that did not arrive. This error
// does not indicate damage to the server's files.
var errLostInTransit = errors.New("a message was lost in transit")

// pull returns up to n messages from a consumer. The caller passes the number of messages that the
// consumer has already delivered.
func (s *Stream) pull(ctx context.Context, consumer jetstream.Consumer, delivered, n uint64) ([]message, error) {
	batch, err := consumer.Fetch(int(min(n, replicaBatchSize)), jetstream.FetchMaxWait(s.cfg.AckWait))
	if err != nil {
		return nil, err
	}
	var msgs []message
	for received := range batch.Messages() {
		meta, err := received.Metadata()
		if err != nil {
			return nil, err
		}
		delivered++
		if meta.Sequence.Consumer != delivered {
			return nil, errLostInTransit
		}
		msgs = append(msgs, message{meta.Sequence.Stream, received.Data()})
	}
	return msgs, errors.Join(batch.Error(), ctx.Err())
}

// findDamage reads one server's entries up to the given sequence number, and describes the first
// damaged entry.
func (s *Stream) findDamage(ctx context.Context, server string, consumer jetstream.Consumer, first, end uint64, pace func()) (damage string, err error) {
	last, prev := first-1, events.ZeroDigest
	if first > 1 {
		prev = "" // the preceding entry is archived, so skip the digest check
	}
	for empty := 0; last < end; {
		msgs, err := s.pull(ctx, consumer, last-first+1, end-last)
		if err != nil {
			return "", err
		}
		if len(msgs) == 0 {
			empty++
			if empty == maxReadAttempts {
				return s.diagnoseStall(ctx, server, consumer, first, last)
			}
			continue
		}
		for _, m := range msgs {
			switch {
			case m.seq == last+2:
				return fmt.Sprintf("is missing entry %d", last+1), nil
			case m.seq != last+1:
				return fmt.Sprintf("is missing entries %d to %d", last+1, m.seq-1), nil
			case !bytes.Contains(m.body, []byte(prev)):
				// Every intact entry contains the digest of the entry before it.
				return fmt.Sprintf("has a broken hash chain at entry %d", m.seq), nil
			}
			last, prev = m.seq, events.DigestBytes(m.body)
		}
		empty = 0
		if pace != nil {
			pace()
		}
	}
	return "", nil
}

// diagnoseStall determines why a consumer has stopped delivering messages. It reports damage only
// if the server is responsive, has not sent any messages beyond those already received, and is up
// to date according to the leader.
func (s *Stream) diagnoseStall(ctx context.Context, server string, consumer jetstream.Consumer, first, last uint64) (damage string, err error) {
	within, cancel := context.WithTimeout(ctx, s.cfg.AckWait)
	defer cancel()
	state, err := consumer.Info(within)
	if err != nil {
		return "", err
	}
	if state.Delivered.Consumer != last-first+1 {
		return "", errLostInTransit
	}
	info, err := s.fetchInfo(ctx)
	if err != nil {
		return "", err
	}
	if !slices.Contains(currentServers(info), server) {
		return "", ErrUnavailable
	}
	return fmt.Sprintf("cannot read entry %d", last+1), nil
}

// readFromReplicas returns entries starting at the requested sequence number, from any server that
// has an intact copy. It returns nil if there is no such server, or if this client is not permitted
// to create consumers.
func (s *Stream) readFromReplicas(ctx context.Context, from uint64) (entries []events.Stored) {
	if s.cfg.Poll > 0 || s.cfg.Copy != "" {
		return nil
	}
	info, err := s.fetchInfo(ctx)
	if err != nil || info.State.LastSeq < from {
		return nil
	}
	first := max(from-1, 1)
	// Ignore errors, because the caller reports the gap if no entries are found.
	_ = s.visitReplicas(ctx, currentServers(info), first, func(_ string, consumer jetstream.Consumer) bool {
		if msgs, err := s.pull(ctx, consumer, 0, info.State.LastSeq-first+1); err == nil {
			entries, _, _ = s.opener.decodeChain(from, msgs, false)
		}
		return len(entries) == 0
	})
	return entries
}
