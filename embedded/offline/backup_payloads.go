package offline

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/ledger/sealed"
	"github.com/effectd/effectd/aggregate/words"
	"github.com/effectd/effectd/embedded/internal/backupstore"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/archive"
	"github.com/effectd/effectd/events/base/wait"
)

// A lackingPayload is one that a restore would choose, and that the backup lacks or the key does not decrypt.
type lackingPayload struct {
	effect       *aggregate.Effect
	isUnfinished bool
	isAltered    bool
	// mayBeGone is set if the ledger itself may no longer have the payload, so that nothing could repair the backup.
	mayBeGone bool
}

// checkPayloads returns the effects whose payloads a restore would lack. It fails unless the ledger may
// have lost or deleted each of them too. With a key, it also decrypts the payloads.
func checkPayloads(ctx context.Context, store backupstore.Store, end *aggregate.State, key *sealed.Key) ([]events.EffectID, error) {
	lacking, err := findLackingPayloads(ctx, store, end.Reading(), key)
	if err != nil || len(lacking) == 0 {
		return nil, err
	}
	if err := applyLoggedErasures(ctx, store, lacking); err != nil {
		return nil, err
	}
	// The record is read again, because a running node writes it before it drops a payload.
	expiredUpTo, err := store.ExpiredUpTo(ctx, end.Head().LedgerID)
	if err != nil {
		return nil, err
	}
	now, err := store.End(ctx)
	if err != nil {
		return nil, err
	}
	var all, lost []events.EffectID
	problem := "missing"
	for _, id := range slices.Sorted(maps.Keys(lacking)) {
		p := lacking[id]
		all = append(all, id)
		// An effect can change after its payload has expired, so only its creation rules an expiry out.
		mayHaveLeft := p.mayBeGone || p.effect.CreatedAt <= expiredUpTo || predatesFormat9(end, p.effect)
		// If the backup has moved on, the effect may have finished and been collected since.
		isLag := now.Seq > end.Seq() && !p.isAltered
		isExplained := mayHaveLeft && !p.isUnfinished
		if isLag || isExplained {
			continue
		}
		lost = append(lost, id)
		if p.isAltered {
			problem = "missing or altered"
		}
	}
	if len(lost) == 0 {
		return all, nil
	}
	return nil, fmt.Errorf("%w: a restore needs %s %s, for %s; check that the node updates this backup, because it rewrites lost payloads; "+
		"in a directory, first move %s away if it still exists", backupstore.ErrDamaged,
		words.Count(len(lost), "protected payload that is", "protected payloads that are"), problem, nameSomeEffects(lost), backupstore.PayloadsFile)
}

// predatesFormat9 reports whether an older version may have deleted e's payload without a record.
func predatesFormat9(s *aggregate.State, e *aggregate.Effect) bool {
	return s.Format() < 9 || e.PreparedIn.Less(s.Head().Format9From)
}

// findLackingPayloads follows [recovery.choosePayloads], but ignores shreds. It relies on the record of
// expiry alone, because payload_keep is encrypted with the root key.
func findLackingPayloads(ctx context.Context, store backupstore.Store, state *aggregate.State, key *sealed.Key) (map[events.EffectID]*lackingPayload, error) {
	expiredUpTo, err := store.ExpiredUpTo(ctx, state.Head().LedgerID)
	if err != nil {
		return nil, err
	}
	needed, isAltered := listNeededPayloads(state, state.Head().Time.Sub(expiredUpTo)), map[string]bool{}
	maps.DeleteFunc(needed, func(_ string, p *chosenPayload) bool { return p.effect == "" })
	read := func() error {
		return backupstore.AccountedPayloads(ctx, store, func(m archive.Message) error {
			if p := needed[m.Subject]; p != nil && m.Time >= p.copy.time {
				p.copy = copyOf(m)
				delete(isAltered, m.Subject)
				if key != nil && !backupstore.IsErased(m) && !key.CanOpen(m.Data) {
					isAltered[m.Subject] = true
				}
			}
			return ctx.Err()
		})
	}
	if len(needed) == 0 {
		return nil, state.Unread()
	}
	err = read()
	// A node before version 0.9.0 appends to a directory's payloads just after it has appended to the log.
	lacksUnfinished := func(p *chosenPayload) bool { return p.isUnfinished && p.copy == backedUpCopy{} }
	if err == nil && slices.ContainsFunc(slices.Collect(maps.Values(needed)), lacksUnfinished) && wait.For(ctx, time.Second) {
		err = read()
	}
	lacking := map[events.EffectID]*lackingPayload{}
	for subject, p := range needed {
		if p.copy == (backedUpCopy{}) || isAltered[subject] {
			lacking[p.effect] = &lackingPayload{effect: state.Effect(p.effect), isUnfinished: p.isUnfinished, isAltered: isAltered[subject]}
		}
	}
	return lacking, errors.Join(err, state.Unread(), ctx.Err())
}

// applyLoggedErasures removes the payloads that were shredded, and marks those that a recovery may have
// lacked. The state records neither, so it reads the log from the oldest of their effects on.
func applyLoggedErasures(ctx context.Context, store backupstore.Store, lacking map[events.EffectID]*lackingPayload) error {
	first := slices.MinFunc(slices.Collect(maps.Values(lacking)), func(a, b *lackingPayload) int {
		return cmp.Compare(a.effect.PreparedIn.Seq, b.effect.PreparedIn.Seq)
	}).effect.PreparedIn.Seq
	log, err := store.LogAfter(ctx, max(first, 1)-1)
	if err != nil {
		return err
	}
	defer log.Close()
	for len(lacking) > 0 && ctx.Err() == nil {
		body, err := log.Body()
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			return err
		}
		if !bytes.Contains(body, []byte(events.TypePayloadShredded)) && !bytes.Contains(body, []byte(events.TypeLedgerRecovered)) {
			continue
		}
		entry, err := events.Open(body)
		if err != nil {
			return err
		}
		for i := range entry.Events {
			switch d := entry.Events[i].Data.(type) {
			case events.PayloadShredded:
				if !d.ResponsesOnly {
					delete(lacking, entry.Events[i].EffectID)
				}
			case events.LedgerRecovered:
				for _, p := range lacking {
					p.mayBeGone = p.mayBeGone || p.effect.PreparedIn.Seq < entry.Seq
				}
			default:
			}
		}
	}
	return ctx.Err()
}

// DescribeMissingPayloads returns the warning for [BackupReport.MissingPayloads].
func DescribeMissingPayloads(effects []events.EffectID) string {
	return fmt.Sprintf("warning: a restore may lack %s, for %s. The ledger may have deleted such a payload too, or lost it in an earlier recovery.",
		words.Count(len(effects), "protected payload", "protected payloads"), nameSomeEffects(effects))
}

func nameSomeEffects(effects []events.EffectID) string {
	const maxNamed = 3
	var names []string
	for _, id := range effects[:min(len(effects), maxNamed)] {
		names = append(names, string(id))
	}
	if len(effects) > maxNamed {
		names = append(names, "and others")
	}
	return strings.Join(names, ", ")
}
