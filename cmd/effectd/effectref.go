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
	Effect   string `arg:"" optional:"" help:"Id of the effect, or its idempotency key, also as the service shows it, or intent_sha256."`
	RunID    string `name:"run-id" placeholder:"ID" help:"Instead of the id: the run, with --causal-id."`
	CausalID string `name:"causal-id" placeholder:"ID" help:"Instead of the id: the step, with --run-id."`
}

// Validate wants one way of naming; kong calls it.
func (w *effectRef) Validate() error { return oneName(w.Effect, w.RunID, w.CausalID) }

func oneName(effect, run, causal string) error {
	switch {
	case effect == "" && (run == "" || causal == ""):
		return clierr.Usage("name the effect: its id, or --run-id and --causal-id", "")
	case effect != "" && (run != "" || causal != ""):
		return clierr.Usage("name the effect either by its id, or by --run-id and --causal-id", "")
	}
	return nil
}

// id returns the effect's id, and queries the ledger if necessary.
func (w *effectRef) id(ctx context.Context, l *client.Client) (events.EffectID, error) {
	named := w.named()
	if named.EffectID != "" {
		return named.EffectID, nil
	}
	x, err := l.Get(ctx, named)
	return x.EffectID, err
}

// keyPrefix begins every idempotency key.
const keyPrefix = "ek_"

// named returns the request that reads the effect. An id is a ULID, so it never looks like a key or
// a digest.
func (w *effectRef) named() wire.GetRequest {
	switch {
	case w.Effect == "":
		return wire.GetRequest{RunID: events.RunID(w.RunID), CausalID: events.CausalID(w.CausalID)}
	case strings.HasPrefix(w.Effect, keyPrefix):
		return wire.GetRequest{IdempotencyKey: w.Effect}
	case len(w.Effect) == len(events.ZeroDigest):
		return wire.GetRequest{IntentSHA256: events.Digest(w.Effect)}
	case len(operation.KeyHeads(w.Effect)) > 0: // as the service got it
		return wire.GetRequest{IdempotencyKey: w.Effect}
	}
	return wire.GetRequest{EffectID: events.EffectID(w.Effect)}
}
