package cli

import (
	"context"
	"strings"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/cmd/effectd/internal/clierr"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/wire"
)

// An EffectRef identifies one effect by ID, idempotency key, intent digest, or the combination of
// run ID and causal ID.
type EffectRef struct {
	Effect   string `arg:"" optional:"" help:"Effect ID, idempotency key or intent_sha256 digest. You can use the idempotency key shown by either effectd or the service."`
	RunID    string `name:"run-id" placeholder:"ID" help:"ID of the run that the effect belongs to. Use with --step instead of an effect ID."`
	CausalID string `name:"step" aliases:"causal-id" placeholder:"ID" help:"Name of the effect's step within its run. Use with --run-id instead of an effect ID."`
}

// Validate checks that the effect is identified in exactly one way. It is called by kong.
func (ref *EffectRef) Validate() error {
	switch {
	case ref.Effect == "" && (ref.RunID == "" || ref.CausalID == ""):
		return clierr.Usage("specify an effect ID, or both --run-id and --step", "")
	case ref.Effect != "" && (ref.RunID != "" || ref.CausalID != ""):
		return clierr.Usage("an effect ID cannot be combined with --run-id or --step", "")
	}
	return nil
}

// NamesLaterAttempts reports whether ref, which has found x, is the name of a step with several attempts.
func (ref *EffectRef) NamesLaterAttempts(x *wire.Effect) bool {
	namesRetry := x.RetryNumber > 0 && string(x.CausalID) == ref.CausalID
	return ref.Effect == "" && !namesRetry && x.LatestAttempt != ""
}

// resolveEnds returns the first and the latest attempt of the named step. Any other reference
// identifies one effect, which is returned twice.
func (ref *EffectRef) resolveEnds(ctx context.Context, l *client.Client) (first, latest events.EffectID, err error) {
	req := ref.BuildGetRequest()
	if req.EffectID != "" {
		return req.EffectID, req.EffectID, nil
	}
	x, err := GetUnambiguous(ctx, l, req)
	if ref.NamesLaterAttempts(&x) {
		return x.EffectID, x.LatestAttempt, err
	}
	return x.EffectID, x.EffectID, err
}

// ResolveLatest returns the named effect, or the latest attempt of the named step.
func (ref *EffectRef) ResolveLatest(ctx context.Context, l *client.Client) (events.EffectID, error) {
	_, latest, err := ref.resolveEnds(ctx, l)
	return latest, err
}

// ResolveAll returns the named effect, or every attempt of the named step, oldest first.
func (ref *EffectRef) ResolveAll(ctx context.Context, l *client.Client) ([]events.EffectID, error) {
	first, latest, err := ref.resolveEnds(ctx, l)
	all := []events.EffectID{first}
	for err == nil && all[len(all)-1] != latest {
		var x wire.Effect
		x, err = l.Get(ctx, wire.GetRequest{RunID: events.RunID(ref.RunID), CausalID: aggregate.AttemptName(events.CausalID(ref.CausalID), len(all)+1)})
		all = append(all, x.EffectID)
	}
	return all, err
}

// idempotencyKeyPrefix is the prefix of every idempotency key.
const idempotencyKeyPrefix = "ek_"

// BuildGetRequest builds the request to fetch the effect. Effect IDs are ULIDs, so they cannot be
// mistaken for idempotency keys or digests.
func (ref *EffectRef) BuildGetRequest() wire.GetRequest {
	switch {
	case ref.Effect == "":
		return wire.GetRequest{RunID: events.RunID(ref.RunID), CausalID: events.CausalID(ref.CausalID)}
	case strings.HasPrefix(ref.Effect, idempotencyKeyPrefix):
		return wire.GetRequest{IdempotencyKey: ref.Effect}
	case len(ref.Effect) == len(events.ZeroDigest):
		return wire.GetRequest{IntentSHA256: events.Digest(ref.Effect)}
	case len(operation.KeyHeads(ref.Effect)) > 0:
		// an idempotency key in the format that is sent to the service
		return wire.GetRequest{IdempotencyKey: ref.Effect}
	}
	return wire.GetRequest{EffectID: events.EffectID(ref.Effect)}
}
