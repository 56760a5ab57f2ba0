package holdreason

import (
	"log/slog"
	"strings"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events"
)

// A Journal writes the start and the end of each hold (hold_after) to the node's own log, because no event
// records them. It is not safe for concurrent use.
type Journal struct {
	Logger *slog.Logger

	inForce map[period][]any // the attributes of each hold that has been logged
}

// A period identifies a hold. It has no version, because an upgrade of the log splits a hold by version.
type period struct {
	operation string
	since     events.Instant
}

// Observe logs the holds that have begun or ended since the last call.
func (j *Journal) Observe(s *aggregate.State) {
	head := s.Head()
	if len(head.Holds) == 0 && len(j.inForce) == 0 {
		return
	}
	current := map[period][]any{}
	for key, h := range head.Holds {
		if !h.InForce() {
			continue
		}
		operation, version, _ := strings.Cut(string(key), "@")
		p := period{operation, h.Since}
		current[p] = []any{"operation", operation, "version", version, "since", h.Since.String()}
		if j.inForce[p] == nil {
			j.Logger.Warn("a hold has begun, because the latest sends failed; the operation's admitted effects are waiting",
				append(current[p], "failed", len(h.Failed), "status", h.Status)...)
		}
	}
	for p, attributes := range j.inForce {
		if current[p] == nil {
			j.Logger.Info("a hold has ended", append(attributes, "duration", head.Time.Sub(p.since).String())...)
		}
	}
	j.inForce = current
}
