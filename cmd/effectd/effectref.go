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

// An effectRef identifies one effect: by its id, its idempotency key or its intent digest, or by
// its run and causal id.
type effectRef struct {
	Effect   string `arg:"" optional:"" help:"Effect ID, idempotency key (also in the form that the service shows), or intent_sha256."`
	RunID    string `name:"run-id" placeholder:"ID" help:"Run of the effect. Use with --step instead of an effect ID."`
	CausalID string `name:"causal-id" aliases:"step" placeholder:"ID" help:"Step of the effect (alias: --step). Use with --run-id instead of an effect ID."`
}

// Validate checks that the effect is identified in exactly one way. kong calls it.
func (w *effectRef) Validate() error { return validateEffectRef(w.Effect, w.RunID, w.CausalID) }

func validateEffectRef(effect, run, causal string) error {
	switch {
	case effect == "" && (run == "" || causal == ""):
		return clierr.Usage("specify an effect ID, or both --run-id and --step", "")
	case effect != "" && (run != "" || causal != ""):
		return clierr.Usage("specify either an effect ID or --run-id and --step, not both", "")
	}
	return nil
}

// id returns the effect's id, and queries the ledger if necessary.
func (w *effectRef) id(ctx context.Context, l *client.Client) (events.EffectID, error) {
	req := w.getRequest()
	if req.EffectID != "" {
		return req.EffectID, nil
	}
	x, err := l.Get(ctx, req)
	return x.EffectID, err
}

// keyPrefix begins every idempotency key.
const keyPrefix = "ek_"

// getRequest returns the request that reads the effect. An id is a ULID, so it cannot be mistaken
// for a key or a digest.
func (w *effectRef) getRequest() wire.GetRequest {
	switch {
	case w.Effect == "":
		return wire.GetRequest{RunID: events.RunID(w.RunID), CausalID: events.CausalID(w.CausalID)}
	case strings.HasPrefix(w.Effect, keyPrefix):
		return wire.GetRequest{IdempotencyKey: w.Effect}
	case len(w.Effect) == len(events.ZeroDigest):
		return wire.GetRequest{IntentSHA256: events.Digest(w.Effect)}
	case len(operation.KeyHeads(w.Effect)) > 0: // a key in the service's format
		return wire.GetRequest{IdempotencyKey: w.Effect}
	}
	return wire.GetRequest{EffectID: events.EffectID(w.Effect)}
}
