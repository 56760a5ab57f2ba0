package local

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/atomicfile"
	"github.com/effectd/effectd/events/wire"
)

// markDir has an empty file for each write whose result no client has. The marks are not in the log,
// because a guard has to set them while no node runs, and they have to outlast a collected effect.
func (l *Ledger) markDir() string { return filepath.Join(l.Dir, "undelivered") }

// markPrefix is equal for the same calls. The effect's ID follows it in a mark's name. The digest has
// no key, because the directory is as private as the keys beside it, and is in no backup or export.
func markPrefix(call wire.GuardedCall) string {
	return string(events.DigestBytes([]byte(call.Server+"\x00"+call.Tool+"\x00"+string(call.ArgumentsSHA256)))) + "."
}

// MarkUndelivered implements guard.Ledger.
func (l *Ledger) MarkUndelivered(call wire.GuardedCall, id events.EffectID) error {
	if err := atomicfile.MkdirAll(l.markDir(), 0o700); err != nil {
		return err
	}
	if err := os.WriteFile(filepath.Join(l.markDir(), markPrefix(call)+string(id)), nil, 0o600); err != nil {
		return err
	}
	return atomicfile.Sync(l.markDir())
}

// ClearUndelivered implements guard.Ledger.
func (l *Ledger) ClearUndelivered(call wire.GuardedCall, ids ...events.EffectID) {
	for _, id := range ids {
		_ = os.Remove(filepath.Join(l.markDir(), markPrefix(call)+string(id))) // a mark that stays only causes a prompt
	}
}

// Undelivered implements guard.Ledger.
func (l *Ledger) Undelivered(ctx context.Context, call wire.GuardedCall) (found []wire.Effect, err error) {
	marks, err := os.ReadDir(l.markDir())
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return nil, fmt.Errorf("the ledger in %s is unavailable: %w", l.Dir, err)
	}
	prefix := markPrefix(call)
	for _, mark := range marks {
		id, isSameCall := strings.CutPrefix(mark.Name(), prefix)
		if !isSameCall {
			continue
		}
		x, err := l.request(ctx, func(ctx context.Context, k link) (wire.Effect, error) {
			return k.producer.Get(ctx, wire.GetRequest{EffectID: events.EffectID(id)})
		})
		switch {
		case codeOf(err) == wire.UnknownEffect: // it was collected, or the ledger was restored
			found = append(found, wire.Effect{EffectID: events.EffectID(id)})
		case err != nil:
			return nil, err
		case isCleared(x):
			l.ClearUndelivered(call, x.EffectID)
		default:
			found = append(found, x)
		}
	}
	return found, nil
}

// isCleared reports whether the call had no effect, or a person has found that it failed.
func isCleared(x wire.Effect) bool {
	if x.Outcome == events.OutcomeFailed {
		return x.Reason != events.ReasonClassified
	}
	return x.Outcome == events.OutcomeNoEffect
}
