package safeguard

import (
	"bytes"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/ledger/sealed"
	"github.com/effectd/effectd/embedded/internal/backupstore"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/archive"
	"github.com/effectd/effectd/events/eventlog"
	"github.com/effectd/effectd/projector"
)

// A payloadJudge decides from the log alone which payloads a restore needs.
type payloadJudge struct {
	keep       time.Duration // payload_keep
	log        *eventlog.Stream
	projection *projector.Projection
}

// catchUpTimeout limits the wait for a projection that lags behind the log.
const catchUpTimeout = 5 * time.Second

// awaitState returns a state that has an entry.
func (j payloadJudge) awaitState(ctx context.Context, seq uint64) (*aggregate.State, error) {
	ctx, cancel := context.WithTimeout(ctx, catchUpTimeout)
	defer cancel()
	if err := j.projection.AwaitPosition(ctx, events.Position{Seq: seq}); err != nil {
		return nil, fmt.Errorf("the node has not applied entry %d yet: %w", seq, err)
	}
	return j.projection.State(), nil
}

// needs returns the need for each subject at a time. It ignores what the state shows about the
// entries after `last`.
func (j payloadJudge) needs(ctx context.Context, state *aggregate.State, at events.Instant, last uint64,
	payloads []archive.Message) (map[string]backupstore.Need, error) {
	state = state.Reading()
	subjects := make(map[string]bool, len(payloads))
	for _, m := range payloads {
		subjects[m.Subject] = true
	}
	needs := map[string]backupstore.Need{}
	state.EachSealed(subjects, func(e *aggregate.Effect) {
		need := backupstore.Unneeded
		switch {
		case !e.State.Terminal() || e.Position.Seq > last:
			need = backupstore.Required
		case sealed.NeedsPayload(state, e, j.keep, at) && !j.isShredded(ctx, e, last):
			need = backupstore.Retained
		}
		needs[e.Prepared.PayloadRef] = max(needs[e.Prepared.PayloadRef], need)
	})
	for _, m := range payloads {
		if _, hasEffect := needs[m.Subject]; !hasEffect && sealed.IsRecentOrphan(state, m.Time, at) {
			needs[m.Subject] = backupstore.Retained
		}
	}
	return needs, state.Unread()
}

// isShredded reports whether the log, up to entry `last`, records an erasure after the effect's last
// change. An event that cannot be read proves nothing.
func (j payloadJudge) isShredded(ctx context.Context, e *aggregate.Effect, last uint64) bool {
	later, _ := j.projection.Positions(e.ID, e.Position)
	return slices.ContainsFunc(later, func(at events.Position) bool {
		if at.Seq > last {
			return false
		}
		entry, err := eventlog.Seen(ctx, j.log, at.Seq)
		return err == nil && at.Index < len(entry.Events) && entry.Events[at.Index].Type == events.TypePayloadShredded
	})
}

// shreddedSubjects returns the subjects of the payloads that a stored entry records as shredded.
func shreddedSubjects(state func() *aggregate.State, body []byte) (subjects []string) {
	if !mayRecordShred(body) {
		return nil
	}
	entry, _ := events.Open(body) // the subjects only speed up a search
	for i := range entry.Events {
		if ev := &entry.Events[i]; ev.Type == events.TypePayloadShredded {
			if e := state().Reading().Effect(ev.EffectID); e != nil && e.Prepared.PayloadRef != "" {
				subjects = append(subjects, e.Prepared.PayloadRef)
			}
		}
	}
	return subjects
}

func mayRecordShred(body []byte) bool {
	return bytes.Contains(body, []byte(`"`+events.TypePayloadShredded+`"`))
}
