// Package placement moves the leaders of a ledger's streams to the NATS server to which the leading
// node is connected. An append then takes one round trip between the servers instead of two.
//
// Invariants:
//
//	P1  Placement affects only speed. Nothing depends on it, and it never changes a stream's
//	    configuration or its set of servers.
//	P2  Only the leading node moves a leader, and only to a server with an intact replica of the log.
//	P3  A leader that has been on the node's server and is moved away stays away, because an operator
//	    may have moved it. Only a takeover, a lost server or a new stream makes the node move it again.
//	P4  After three failed moves, as without the permission, the node stops trying until a takeover
//	    or a lost server.
package placement

import (
	"context"
	"log/slog"
	"slices"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/effectd/effectd/events/base/wait"
	"github.com/effectd/effectd/events/wire"
)

const (
	lookInterval = 4 * time.Second
	// looksPerSurvey is how often the streams other than the log are looked at while nothing is to be moved.
	looksPerSurvey = 5
	maxFailures    = 3
	// A replica that is further behind than maxLag, or silent for maxSilence, cannot take over at once.
	maxLag     = 256
	maxSilence = 3 * time.Second
)

// otherStreams are moved after the log.
var otherStreams = []string{wire.RequestStream, wire.PayloadStream, wire.DenialStream, wire.ResponseStream, wire.FeedStream, wire.HeadStream}

// A Server identifies a running NATS server. Its ID changes when it restarts.
type Server struct{ Name, ID string }

// Cluster is the node's view of the NATS servers.
type Cluster interface {
	// Connected returns the node's server, or the zero value while there is none.
	Connected() Server
	Info(ctx context.Context, stream string) (*jetstream.StreamInfo, error)
	// Move returns nil once the server leads the stream.
	Move(ctx context.Context, stream, server string) error
}

// Config connects [Run] to its node.
type Config struct {
	Cluster Cluster
	// IsIntact reports whether a server's replica of the log was checked, and shows no damage.
	IsIntact func(ctx context.Context, server string) bool
	Logger   *slog.Logger
}

type keeper struct {
	Config
	server    Server
	placed    map[string]time.Time // the creation time of each stream that the server has led
	failures  int
	logLeader string // as of the last look
	outages   int    // consecutive looks at which the log had no leader
	isPending bool   // a stream may still have to be moved
}

// Run moves the streams' leaders until ctx is canceled. Run it only while the node leads.
func Run(ctx context.Context, cfg Config) {
	k := &keeper{Config: cfg}
	k.reset()
	// A node that leads only for a moment moves nothing.
	for n, delay := 0, lookInterval/2; wait.For(ctx, delay); n, delay = n+1, wait.UntilTick(lookInterval) {
		log := k.observeLog(ctx)
		if log == nil {
			continue
		}
		if k.isPending || n%looksPerSurvey == 0 {
			k.move(ctx, k.findMisplaced(ctx, log))
		}
	}
}

func (k *keeper) reset() { k.placed, k.failures, k.isPending = map[string]time.Time{}, 0, true }

// observeLog starts over if a server was lost (invariant P3). It returns nil while the log has no leader.
func (k *keeper) observeLog(ctx context.Context) *jetstream.StreamInfo {
	log, err := k.Cluster.Info(ctx, wire.LogStream)
	server := k.Cluster.Connected()
	if err != nil || leaderOf(log) == "" || server.ID == "" {
		k.outages++
		return nil
	}
	// A single look without a leader may have coincided with an operator's step-down.
	wasCutOff := k.outages > 1
	hasLostLeader := leaderOf(log) != k.logLeader && hasReplica(log, k.logLeader, isLost)
	if server != k.server || wasCutOff || hasLostLeader {
		k.reset()
	}
	k.server, k.logLeader, k.outages = server, leaderOf(log), 0
	return log
}

// findMisplaced returns the streams that should be moved now.
func (k *keeper) findMisplaced(ctx context.Context, log *jetstream.StreamInfo) (misplaced []*jetstream.StreamInfo) {
	streams := []*jetstream.StreamInfo{log}
	for _, name := range otherStreams {
		if info, err := k.Cluster.Info(ctx, name); err == nil && leaderOf(info) != "" {
			streams = append(streams, info)
		}
	}
	for _, s := range streams {
		switch {
		case leaderOf(s) == k.server.Name:
			k.placed[s.Config.Name] = s.Created
		case k.placed[s.Config.Name].Equal(s.Created):
		case isBeingMoved(s):
		case hasReplica(s, k.server.Name, canLead):
			misplaced = append(misplaced, s)
		}
	}
	return misplaced
}

func (k *keeper) move(ctx context.Context, streams []*jetstream.StreamInfo) {
	k.isPending = false
	if len(streams) == 0 || k.failures >= maxFailures || !k.IsIntact(ctx, k.server.Name) {
		return
	}
	for _, s := range streams {
		err := k.Cluster.Move(ctx, s.Config.Name, k.server.Name)
		if ctx.Err() != nil {
			return
		}
		if err != nil {
			k.recordFailure(s.Config.Name, err)
			return
		}
		k.placed[s.Config.Name] = s.Created
		k.Logger.Info("moved a stream's leader to this node's NATS server", "stream", s.Config.Name, "server", k.server.Name)
	}
}

func (k *keeper) recordFailure(stream string, err error) {
	k.failures++
	k.isPending = k.failures < maxFailures
	if !k.isPending {
		k.Logger.Warn("cannot move a stream's leader to this node's NATS server; each write to it takes one more round trip",
			"stream", stream, "server", k.server.Name, "error", err)
	}
}

func leaderOf(s *jetstream.StreamInfo) string {
	if s.Cluster == nil {
		return ""
	}
	return s.Cluster.Leader
}

// isBeingMoved reports whether an operator is moving or scaling the stream. Servers before 2.15 have no
// desired state, and instead list both the old and the new replicas.
func isBeingMoved(s *jetstream.StreamInfo) bool {
	return s.Cluster.Desired != nil || 1+len(s.Cluster.Replicas) > s.Config.Replicas
}

func hasReplica(s *jetstream.StreamInfo, server string, matches func(*jetstream.PeerInfo) bool) bool {
	return slices.ContainsFunc(s.Cluster.Replicas, func(p *jetstream.PeerInfo) bool { return p.Name == server && matches(p) })
}

func isLost(p *jetstream.PeerInfo) bool { return p.Offline || p.Active > maxSilence }

// canLead does not require [jetstream.PeerInfo.Current], which is false while a write is on its way.
func canLead(p *jetstream.PeerInfo) bool { return !isLost(p) && p.Lag <= maxLag }
