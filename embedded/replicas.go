package embedded

import (
	"context"
	"errors"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/embedded/internal/monitor"
	"github.com/effectd/effectd/events/eventlog"
	"github.com/effectd/effectd/events/wait"
)

// ReplicaRepair is the hint that is shown when a server's replica of the log is damaged.
const ReplicaRepair = `do not restart any other server; follow "Repairing a damaged replica" in docs/operations/runbook.md`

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
//   - The log is small.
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
func (s *store) watchReplicas(ctx context.Context) {
	w := &replicaWatcher{log: s.log, problems: s.problems, scrubInterval: s.scrubInterval}
	for next := streamCheckInterval; wait.For(ctx, next); next = replicaCheckInterval {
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
	w.problems.Raise(monitor.Problem{Check: replicaContentCheckName, Message: strings.Join(append(all, ReplicaRepair), "; ")})
}

// A ServerReport is the result of [CheckServers].
type ServerReport struct {
	Limits   error // why the account's limits are too low, or nil
	Replicas []eventlog.Replica
	// Contents is true if the check read every entry from each server, and false if it only
	// compared entry counts.
	Contents bool
}

// maxFullCheckBytes is the log size up to which [CheckServers] always reads every entry. It is
// small, because that downloads the log once from each server, and the nodes do it regularly anyway.
const maxFullCheckBytes = 256 << 10

// CheckServers checks the external servers in o.NATSURL, whether or not a node is running. It reads
// the entries of a large log only if `contents` is true.
func CheckServers(ctx context.Context, o Options, contents bool) (r ServerReport, err error) {
	o = o.withDefaults()
	h, err := home.Open(o.Data, o.Config)
	if err != nil {
		return r, err
	}
	cfg, err := h.LoadConfig()
	if err != nil {
		return r, err
	}
	conns, err := dialExternal(ctx, o, cfg.TLS)
	if err != nil {
		return r, err
	}
	defer func() { err = errors.Join(err, conns.close(ctx)) }()
	js, err := conns.jetStream()
	if err != nil {
		return r, err
	}
	// A node that joined without the configuration files does not know the stream sizes.
	if h.HoldsSettings(cfg) {
		if err := checkAccountLimits(ctx, js, cfg); errors.Is(err, ErrAccountLimits) {
			r.Limits = err
		}
	}
	// Do not rely on the stream's leader, because its replica may be the damaged one.
	log, err := eventlog.Salvage(ctx, js, eventlog.Config{LedgerID: h.LedgerID()})
	if err != nil {
		return r, err
	}
	status, err := log.Status(ctx)
	if err != nil {
		return r, err
	}
	r.Contents = contents || status.Bytes <= maxFullCheckBytes
	r.Replicas, err = log.CheckReplicas(ctx, eventlog.ReplicaCheck{Contents: r.Contents})
	return r, err
}
