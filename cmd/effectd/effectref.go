package main

import (
	"context"
	"strings"

	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/cmd/effectd/internal/clierr"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/wire"
)

// An effectRef identifies one effect by ID, idempotency key, intent digest, or the combination of
// run ID and causal ID.
type effectRef struct {
	Effect   string `arg:"" optional:"" help:"Effect ID, idempotency key or intent_sha256 digest. You can use the idempotency key shown by either effectd or the service."`
	RunID    string `name:"run-id" placeholder:"ID" help:"ID of the run that the effect belongs to. Use with --step instead of an effect ID."`
	CausalID string `name:"step" aliases:"causal-id" placeholder:"ID" help:"Name of the effect's step within its run. Use with --run-id instead of an effect ID."`
}

// Validate checks that the effect is identified in exactly one way. It is called by kong.
func (ref *effectRef) Validate() error { return validateEffectRef(ref.Effect, ref.RunID, ref.CausalID) }

func validateEffectRef(effect, run, causal string) error {
	switch {
	case effect == "" && (run == "" || causal == ""):
		return clierr.Usage("specify an effect ID, or both --run-id and --step", "")
	case effect != "" && (run != "" || causal != ""):
		return clierr.Usage("an effect ID cannot be combined with --run-id or --step", "")
	}
	return nil
}

// resolveID returns the effect's ID, querying the ledger if necessary.
func (ref *effectRef) resolveID(ctx context.Context, l *client.Client) (events.EffectID, error) {
	req := ref.buildGetRequest()
	if req.EffectID != "" {
		return req.EffectID, nil
	}
	x, err := l.Get(ctx, req)
	return x.EffectID, err
}

// resolveAttempts returns the ID of the named effect, and the ID of the attempt that is current. They
// differ only for the name of a step that has been retried.
func (ref *effectRef) resolveAttempts(ctx context.Context, l *client.Client) (named, latest events.EffectID, err error) {
	if ref.Effect != "" {
		named, err = ref.resolveID(ctx, l)
		return named, named, err
	}
	x, err := l.Get(ctx, ref.buildGetRequest())
	if x.RetryNumber == 0 && x.LatestAttempt != "" {
		return x.EffectID, x.LatestAttempt, err
	}
	return x.EffectID, x.EffectID, err
}

// resolveLatest is for a command that decides how a step goes on, which concerns its latest attempt.
func (ref *effectRef) resolveLatest(ctx context.Context, l *client.Client) (events.EffectID, error) {
	_, latest, err := ref.resolveAttempts(ctx, l)
	return latest, err
}

// resolveOnly is for a command that records evidence, which can concern any attempt. It refuses the
// name of a step that has several.
func (ref *effectRef) resolveOnly(ctx context.Context, l *client.Client) (events.EffectID, error) {
	first, latest, err := ref.resolveAttempts(ctx, l)
	if err == nil && first != latest {
		return "", clierr.Usage("the step has been retried, so its name does not identify one effect",
			"pass an effect ID instead; the first attempt is "+string(first)+", and the latest is "+string(latest))
	}
	return first, err
}

// idempotencyKeyPrefix is the prefix of every idempotency key.
const idempotencyKeyPrefix = "ek_"

// buildGetRequest builds the request to fetch the effect. Effect IDs are ULIDs, so they cannot be
// mistaken for idempotency keys or digests.
func (ref *effectRef) buildGetRequest() wire.GetRequest {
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
