package monitor

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/nats-io/nats.go/jetstream"
)

const (
	// maxReplicaSilence is how long a NATS server can be silent before it is considered offline. A
	// healthy server sends a heartbeat every second.
	maxReplicaSilence = 10 * time.Second
	// maxReplicaLag is how long a follower may take to replicate an entry from the stream's leader.
	maxReplicaLag = 15 * time.Second
)

// Replicas detects servers whose replica of a stream is out of date. The zero value is ready for
// use.
type Replicas struct {
	behind map[string]replicaLag
}

// replicaLag records that a server is missing entry seq, and when that was first observed.
type replicaLag struct {
	seq   uint64
	since time.Time
}

// Observe records the stream's current state, and returns a problem if too few replicas are
// current.
func (r *Replicas) Observe(info *jetstream.StreamInfo) (Problem, bool) {
	if info.Config.Replicas <= 1 || info.Cluster == nil || info.Cluster.Leader == "" {
		return Problem{}, false // Replica status is available only from the stream's leader.
	}
	var problems []string
	behind, last := map[string]replicaLag{}, info.State.LastSeq
	for _, server := range info.Cluster.Replicas {
		if server.Offline || server.Active > maxReplicaSilence {
			problems = append(problems, "the NATS server "+server.Name+" is offline")
			continue
		}
		if server.Current {
			continue
		}
		// Under load, even a healthy follower is always slightly behind. So instead of checking the
		// size of the lag, measure how long the follower takes to reach a specific entry.
		b, known := r.behind[server.Name]
		if !known || server.Lag > 0 && last >= b.seq+server.Lag {
			b = replicaLag{last, time.Now()}
		}
		behind[server.Name] = b
		switch {
		case time.Since(b.since) < maxReplicaLag:
		case server.Active == 0: // it has never replied to this leader of the stream
			problems = append(problems, "the NATS server "+server.Name+" is offline")
		default:
			problems = append(problems, "the NATS server "+server.Name+" has not caught up")
		}
	}
	r.behind = behind
	current := 1 + len(info.Cluster.Replicas) - len(problems)
	if current >= info.Config.Replicas {
		return Problem{}, false
	}
	slices.Sort(problems)
	if 1+len(info.Cluster.Replicas) < info.Config.Replicas {
		problems = append(problems, "the cluster has too few servers")
	}
	return Problem{Check: "replicas", Message: fmt.Sprintf("only %d of %d log replicas are up to date: %s; restore all "+
		"replicas before you stop another server",
		current, info.Config.Replicas, strings.Join(problems, ", "))}, true
}
