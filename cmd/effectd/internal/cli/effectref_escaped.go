package cli

import (
	"context"
	"errors"
	"strings"

	"github.com/effectd/effectd/aggregate/replay"
	"github.com/effectd/effectd/cmd/effectd/internal/clierr"
	"github.com/effectd/effectd/cmd/effectd/internal/table"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/hint"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/wire"
)

// A step that is made of several columns escapes their slashes, and a user may type the values as they are.

// maxStepPieces limits the lookups, which double with each slash.
const maxStepPieces = 7

// escapedSteps returns the other names that [table.JoinKey] gives to the readings of a step.
func escapedSteps(step string) (all []string) {
	pieces := strings.Split(step, "/")
	if len(pieces) > maxStepPieces {
		return nil
	}
	for separators := range 1 << (len(pieces) - 1) {
		values := []string{pieces[0]}
		for i, piece := range pieces[1:] {
			if separators>>i&1 == 1 {
				values = append(values, piece)
			} else {
				values[len(values)-1] += "/" + piece
			}
		}
		if name := table.JoinKey(values); name != step {
			all = append(all, name)
		}
	}
	return all
}

// suggestEscapedStep adds a hint to the error of r if its step is unknown, but exists with escapes.
func suggestEscapedStep(ctx context.Context, l *client.Client, r wire.GetRequest, err error) error {
	refusal, isRefusal := errors.AsType[*wire.Error](err)
	if !isRefusal || refusal.Code != wire.UnknownEffect || refusal.Request != nil {
		return err
	}
	for _, step := range escapedSteps(string(r.CausalID)) {
		if _, missing := l.Get(ctx, wire.GetRequest{RunID: r.RunID, CausalID: events.CausalID(step)}); missing == nil {
			return withEscapedStep(err, step)
		}
	}
	return err
}

// SuggestEscapedStepAt adds the same hint to the error of a request that a past state has not answered.
func SuggestEscapedStepAt(m replay.Moment, tenant events.Tenant, r wire.GetRequest, err error) error {
	for _, step := range escapedSteps(string(r.CausalID)) {
		if _, missing := m.Named(tenant, r.RunID, events.CausalID(step)); missing == nil {
			return withEscapedStep(err, step)
		}
	}
	return err
}

func withEscapedStep(err error, step string) error {
	return clierr.Hint(err, "the run has this step, in which the values are escaped: --step %s", Sanitize(hint.Quote(step)))
}
