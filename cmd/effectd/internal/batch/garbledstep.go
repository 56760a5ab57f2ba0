package batch

import (
	"context"
	"slices"
	"strings"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/wire"
)

// CanBeGarbled reports whether a wrong encoding can give a step another name.
func CanBeGarbled(step string) bool { return !isASCII(step) }

// FindGarbledStep returns a step of r's run that is or may be paid, and whose name is r's as Windows-1252
// reads it. It returns nil if r only repeats its own step. It makes no request for an ASCII name.
func FindGarbledStep(ctx context.Context, l *client.Client, r wire.PrepareRequest) (*Holder, error) {
	var t terms // costs are not compared
	names := garbledSteps(string(*r.CausalID))
	for _, name := range names {
		if trimmed := strings.TrimSpace(name); !slices.Contains(names, trimmed) { // see [withoutHardSpaces]
			names = append(names, trimmed)
		}
	}
	for _, name := range names {
		x, err := FindLatestAttempt(ctx, l, *r.RunID, events.CausalID(name))
		if err != nil {
			return nil, err
		}
		if x == nil {
			continue
		}
		if a := t.newAttempt(x); !a.isOrMayBePaid() || !a.isCollected() && a.operation != r.Operation {
			continue
		}
		own, err := FindLatestAttempt(ctx, l, *r.RunID, *r.CausalID)
		if err != nil || own != nil && t.newAttempt(own).mayHappen() {
			return nil, err
		}
		return t.newHolder(x), nil
	}
	return nil, nil
}

// FindLatestAttempt returns nil if the step does not exist.
func FindLatestAttempt(ctx context.Context, l *client.Client, run events.RunID, step events.CausalID) (*wire.Effect, error) {
	if isValid := wire.CheckID("step", step) == nil; !isValid {
		return nil, nil
	}
	x, err := l.Get(ctx, wire.GetRequest{RunID: run, CausalID: step})
	if hasCode(err, wire.UnknownEffect) {
		return nil, nil
	}
	if x.LatestAttempt != "" {
		x, err = l.Get(ctx, wire.GetRequest{EffectID: x.LatestAttempt})
	}
	return &x, err
}
