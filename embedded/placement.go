package embedded

import (
	"context"
	"slices"

	"github.com/effectd/effectd/embedded/internal/monitor"
	"github.com/effectd/effectd/embedded/internal/placement"
	"github.com/effectd/effectd/events/eventlog"
)

// placeStreams keeps the streams' leaders on this node's server. It runs on the leader of a replicated log.
func (n *Node) placeStreams(ctx context.Context) {
	cluster := placement.NATS{JetStream: n.js, Appends: &n.store.appending}
	placement.Run(ctx, placement.Config{Cluster: cluster, IsIntact: n.store.isReplicaIntact, Logger: n.logger})
}

// isReplicaIntact checks a server before it becomes the log's leader, from which damage can spread. While
// any replica is known to be damaged, the operator who repairs it chooses the leader.
func (s *store) isReplicaIntact(ctx context.Context, server string) bool {
	if slices.ContainsFunc(s.problems.Current(), func(p monitor.Problem) bool { return p.Check == replicaContentCheckName }) {
		return false
	}
	status, err := s.log.Status(ctx)
	if err != nil {
		return false
	}
	replicas, err := s.log.CheckReplicas(ctx, eventlog.ReplicaCheck{Contents: status.Bytes <= maxStartupScrubBytes})
	return err == nil && slices.Contains(replicas, eventlog.Replica{Server: server, Checked: true})
}
