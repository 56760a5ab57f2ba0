package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/effectd/effectd/cmd/effectd/internal/clierr"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/hint"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/wire"
)

// In the run of a caller's operation, the step "inv#2" is the second attempt of the key "inv". A user who
// names it may mean the key "inv#2", whose step is "inv#2#".

// RivalKeyRequest returns the request for the key that is spelled like r's step, if that key has another step.
func RivalKeyRequest(r wire.GetRequest) (_ wire.GetRequest, ok bool) {
	step := wire.StepOfKey(string(r.CausalID))
	return wire.GetRequest{RunID: r.RunID, CausalID: step}, step != r.CausalID && strings.HasPrefix(string(r.RunID), string(wire.CallerRun("")))
}

// NewAmbiguousStepError reports that the step in r may also mean the rival effect.
func NewAmbiguousStepError(r wire.GetRequest, rival events.EffectID) error {
	return clierr.Hint(fmt.Errorf("--step %q is ambiguous: it can mean the key %[1]q (effect %s), or an attempt of the key %q", r.CausalID, rival, wire.KeyOfStep(r.CausalID)),
		"pass the effect ID instead of --run-id and --step; to find it, run: %s", hint.New("list", "--run-id %s", r.RunID))
}

// GetUnambiguous is like [client.Client.Get], but refuses a step that is also the key of another call.
func GetUnambiguous(ctx context.Context, l *client.Client, r wire.GetRequest) (wire.Effect, error) {
	if rival, ok := RivalKeyRequest(r); ok {
		x, err := l.Get(ctx, rival)
		switch refusal, isRefusal := errors.AsType[*wire.Error](err); {
		case isRefusal && refusal.Code == wire.UnknownEffect:
		case err != nil:
			return wire.Effect{}, err
		case x.ByCaller:
			return wire.Effect{}, NewAmbiguousStepError(r, cmp.Or(x.LatestAttempt, x.EffectID))
		}
	}
	x, err := l.Get(ctx, r)
	return x, suggestEscapedStep(ctx, l, r, err)
}
