package eventlog

import (
	"context"
	"slices"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/effectd/effectd/events/base/wait"
)

// The servers put an unreplicated consumer on a random replica, and accept no preference. On another
// server than the reader's, each entry arrives up to a round trip later.
const (
	// The pause between two searches for a nearby consumer doubles from minSearchDelay to maxSearchDelay.
	minSearchDelay = 10 * time.Second
	maxSearchDelay = 10 * time.Minute
)

// isNearby reports whether a consumer runs on the server to which this process is connected.
func (s *Stream) isNearby(c jetstream.Consumer) bool {
	cluster := c.CachedInfo().Cluster
	return cluster == nil || cluster.Leader == s.nc.ConnectedServerName()
}

// hasNearbyReplica reports whether the server to which this process is connected stores the log.
func (s *Stream) hasNearbyReplica(ctx context.Context) bool {
	info, err := s.fetchInfo(ctx)
	if err != nil || info.Cluster == nil {
		return false
	}
	own := s.nc.ConnectedServerName()
	isOwn := func(p *jetstream.PeerInfo) bool { return p.Name == own && !p.Offline }
	return info.Cluster.Leader == own || slices.ContainsFunc(info.Cluster.Replicas, isOwn)
}

// findNearbyConsumer creates consumers until one is nearby (invariant L9). It returns nil if ctx is
// canceled first.
func (t *tailer) findNearbyConsumer(ctx context.Context, delay time.Duration) jetstream.Consumer {
	for ; wait.For(ctx, delay); delay = min(max(2*delay, minSearchDelay), maxSearchDelay) {
		if !t.s.hasNearbyReplica(ctx) {
			continue
		}
		for range maxPlacementTries {
			c, err := t.createConsumer(ctx, t.reached.Load())
			if err != nil {
				break
			}
			if t.s.isNearby(c) {
				return c
			}
			t.s.deleteConsumer(c)
		}
	}
	return nil
}
