package store

import (
	"context"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/effectd/effectd/embedded/internal/monitor"
	"github.com/effectd/effectd/embedded/internal/placement"
	"github.com/effectd/effectd/events/base/wait"
	"github.com/effectd/effectd/events/eventlog"
)

// ReplicaRepairHint is shown when a server's replica of the log is damaged.
const ReplicaRepairHint = `do not restart any other server; follow "Repairing a damaged replica" in docs/operations/cluster.md`

const (
	replicaContentCheckName = "replica_content"
	// replicaCheckInterval is the time between two checks of the replicas.
	replicaCheckInterval = 30 * time.Second
)

// replicaChecker is the part of the log that a replicaWatcher uses.
type replicaChecker interface {
	CheckReplicas(context.Context, eventlog.ReplicaCheck) ([]eventlog.Replica, error)
	Status(context.Context) (eventlog.Status, error)
}

// A replicaWatcher reports servers whose replica of the log is damaged. Normally, a check only
// compares the number of entries in each replica. It also reads every entry in these cases:
//
//   - The node has just started, or a periodic scrub is due.
//   - The log has at most [maxStartupScrubBytes].
//   - A replica is known to be damaged.
type replicaWatcher struct {
	log           replicaChecker
	problems      *monitor.Problems
	scrubInterval time.Duration

	damage   map[string]string // description of the damage, by server name
	unread   map[string]bool   // servers that could not be checked during the last full scan
	scrubbed time.Time         // when every entry was last read
}

// watchReplicas checks the replicas until ctx is canceled.
func (s *Store) watchReplicas(ctx context.Context) {
	w := &replicaWatcher{log: s.Log, problems: &s.monitor.Problems, scrubInterval: s.scrubInterval}
	for next := CheckInterval; wait.For(ctx, next); next = replicaCheckInterval {
		if err := w.check(ctx); err != nil && ctx.Err() == nil {
			s.logger.Debug("cannot check the log replicas", "error", err)
		}
	}
}

func (w *replicaWatcher) check(ctx context.Context) error {
	status, err := w.log.Status(ctx)
	if err != nil || status.Replicas <= 1 {
		return err
	}
	began := time.Now()
	c := eventlog.ReplicaCheck{Contents: status.Bytes <= maxStartupScrubBytes || len(w.damage) > 0 || time.Since(w.scrubbed) >= w.scrubInterval,
		Pace: func() { // leave most of the CPU time for requests
			wait.For(ctx, min(4*time.Since(began), time.Second))
			began = time.Now()
		}}
	replicas, err := w.log.CheckReplicas(ctx, c)
	if err != nil {
		return err
	}
	if c.Contents {
		w.scrubbed, w.unread = time.Now(), map[string]bool{}
	}
	damage := map[string]string{}
	for _, r := range replicas {
		if c.Contents {
			w.unread[r.Server] = !r.Checked
		} else if r.Checked && w.unread[r.Server] {
			// The server is available again, so make the next check read every entry.
			w.scrubbed = time.Time{}
		}
		// If the server could not be checked, assume that any damage found earlier is still there.
		if !r.Checked {
			r.Damage = w.damage[r.Server]
		}
		if r.Damage != "" {
			damage[r.Server] = r.Damage
		}
	}
	w.damage = damage
	w.report()
	return nil
}

func (w *replicaWatcher) report() {
	var all []string
	for _, server := range slices.Sorted(maps.Keys(w.damage)) {
		all = append(all, "the log replica on NATS server "+server+" "+w.damage[server])
	}
	if len(all) == 0 {
		w.problems.Clear(replicaContentCheckName)
		return
	}
	w.problems.Raise(monitor.Problem{Check: replicaContentCheckName, Message: strings.Join(append(all, ReplicaRepairHint), "; ")})
}

// PlaceStreams keeps the streams' leaders on this node's server. It runs on the leader of a replicated log.
func (s *Store) PlaceStreams(ctx context.Context, js jetstream.JetStream) {
	cluster := placement.NATS{JetStream: js, Appends: &s.appending}
	placement.Run(ctx, placement.Config{Cluster: cluster, IsIntact: s.isReplicaIntact, Logger: s.logger})
}

// isReplicaIntact checks a server before it becomes the log's leader, from which damage can spread. While
// any replica is known to be damaged, the operator who repairs it chooses the leader.
func (s *Store) isReplicaIntact(ctx context.Context, server string) bool {
	if slices.ContainsFunc(s.monitor.Current(), func(p monitor.Problem) bool { return p.Check == replicaContentCheckName }) {
		return false
	}
	status, err := s.Log.Status(ctx)
	if err != nil {
		return false
	}
	replicas, err := s.Log.CheckReplicas(ctx, eventlog.ReplicaCheck{Contents: status.Bytes <= maxStartupScrubBytes})
	return err == nil && slices.Contains(replicas, eventlog.Replica{Server: server, Checked: true})
}
