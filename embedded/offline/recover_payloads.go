package offline

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/effectd/effectd/embedded/internal/backupstore"
	"github.com/effectd/effectd/embedded/internal/keyring"
	"github.com/effectd/effectd/embedded/site"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/archive"
	"github.com/effectd/effectd/events/eventlog/beside"
	"github.com/effectd/effectd/events/wire"
)

// restorePayloads fills a payload stream that was missing or has been rolled back from the backup.
// It must be called after the log has been audited. If isLive is set, a node may be using the stream.
func (rec *recovery) restorePayloads(ctx context.Context, js jetstream.JetStream, isLive bool) (err error) {
	if rec.backupDir == "" {
		return nil
	}
	defer func() {
		if err != nil {
			err = fmt.Errorf("recover %s: %w", wire.PayloadStream, err)
		}
	}()
	stream, err := js.Stream(ctx, wire.PayloadStream)
	if errors.Is(err, jetstream.ErrStreamNotFound) { // the ledger has no payload key
		return nil
	}
	if err != nil {
		return err
	}
	store, err := backupstore.Open(rec.backupDir)
	if err != nil {
		return err
	}
	choice, err := rec.choosePayloads(ctx, store)
	if err != nil {
		return err
	}
	fill := &payloadFill{js: js, stream: stream, had: stream.CachedInfo(), isNew: slices.Contains(rec.recreated, wire.PayloadStream)}
	if err := fill.plan(ctx, choice, isLive); err != nil {
		return err
	}
	if err := rec.makeRoomForPayloads(ctx, js, fill); err != nil {
		return err
	}
	if err := fill.run(ctx, store, rec.newPublisher(js), func(done, total uint64) { rec.node.dir.Options.Progress("payloads", done, total) }); err != nil {
		return err
	}
	rec.passOnExpiry(ctx, js, choice.expiredUpTo, fill.had.Config.Replicas)
	rec.missingPayloads = fill.listMissing()
	if choice.hasBackup {
		rec.recreated = slices.DeleteFunc(rec.recreated, func(s string) bool { return s == wire.PayloadStream })
	}
	return nil
}

// makeRoomForPayloads raises the stream's limit to payload_bytes if it has to. The owner may have
// raised that setting since the stream was created.
func (rec *recovery) makeRoomForPayloads(ctx context.Context, js jetstream.JetStream, fill *payloadFill) error {
	config, needed := fill.had.Config, int64(fill.had.State.Bytes)+fill.growth
	if fill.growth <= 0 || needed < config.MaxBytes {
		return nil
	}
	config.MaxBytes = max(config.MaxBytes, rec.payloadLimit())
	if err := rec.checkPayloadsFit(needed, config.MaxBytes); err != nil {
		return err
	}
	return site.DiscardResult(js.UpdateStream(ctx, config))
}

// A payloadFill brings a stream in line with a [payloadChoice].
type payloadFill struct {
	js     jetstream.JetStream
	stream jetstream.Stream
	had    *jetstream.StreamInfo
	isNew  bool // this recovery, or an interrupted one, has created the stream

	lacking map[string]*chosenPayload
	// older has the chosen payloads of which the stream has an older message, which may be another copy.
	older map[string]*chosenPayload
	// shredded has the sequence numbers of the messages that a rollback has brought back.
	shredded []uint64
	growth   int64 // in bytes
}

// plan compares the stream with the choice, and changes nothing.
func (f *payloadFill) plan(ctx context.Context, choice *payloadChoice, isLive bool) error {
	f.lacking, f.older = map[string]*chosenPayload{}, map[string]*chosenPayload{}
	for subject, p := range choice.bySubject {
		m, err := f.find(ctx, subject)
		switch {
		case err != nil:
			return err
		case m == nil && !f.hasErased(p):
			f.lacking[subject] = p
			f.growth += p.copy.bytes
		case m != nil && !isLive && events.InstantOf(m.Time) < p.copy.time:
			f.older[subject] = p
		}
	}
	if isLive { // the leader may have sealed them again since
		return nil
	}
	for _, subject := range choice.shredded {
		m, err := f.find(ctx, subject)
		if err != nil {
			return err
		}
		if m != nil {
			f.shredded = append(f.shredded, m.Sequence)
			f.growth -= storedSize(subject, m.Data)
		}
	}
	return nil
}

// find returns the stream's message on a subject, or nil.
func (f *payloadFill) find(ctx context.Context, subject string) (*jetstream.RawStreamMsg, error) {
	if f.had.State.Msgs == 0 {
		return nil, nil
	}
	m, err := beside.AtLeader(ctx, f.js, wire.PayloadStream, beside.Request{LastFor: subject})
	if errors.Is(err, jetstream.ErrMsgNotFound) {
		return nil, nil
	}
	return m, err
}

// hasErased reports whether the stream once had the backup's copy of a payload that it lacks now. The
// log does not record every shred, so that payload stays erased. An unfinished effect's payload
// cannot have been shredded.
func (f *payloadFill) hasErased(p *chosenPayload) bool {
	if f.isNew || p.isUnfinished || f.had.State.LastSeq == 0 || p.copy.time < events.InstantOf(f.had.Created) {
		return false
	}
	return p.copy.seq <= f.had.State.LastSeq || !p.copy.time.Time().After(f.had.State.LastTime)
}

// run changes the stream. Afterward, f.lacking has only the payloads that the backup lacks too.
func (f *payloadFill) run(ctx context.Context, store backupstore.Store, publisher *bulkPublisher, progress func(done, total uint64)) error {
	for _, seq := range f.shredded {
		if err := f.stream.SecureDeleteMsg(ctx, seq); err != nil {
			return fmt.Errorf("erase a shredded payload: %w", err)
		}
	}
	total := uint64(len(f.lacking))
	if total == 0 && len(f.older) == 0 {
		return nil
	}
	err := store.Payloads(ctx, func(m archive.Message) error {
		if p := f.older[m.Subject]; p != nil && p.copy == copyOf(m) {
			delete(f.older, m.Subject)
			return f.replace(ctx, publisher, m)
		}
		if p := f.lacking[m.Subject]; p == nil || p.copy != copyOf(m) {
			return ctx.Err()
		}
		delete(f.lacking, m.Subject)
		progress(total-uint64(len(f.lacking)), total)
		return publisher.publish(ctx, &nats.Msg{Subject: m.Subject, Data: m.Data})
	})
	if err != nil {
		return err
	}
	return publisher.flush(ctx)
}

// replace stores m instead of the stream's message, unless both have the same ciphertext.
func (f *payloadFill) replace(ctx context.Context, publisher *bulkPublisher, m archive.Message) error {
	old, err := f.find(ctx, m.Subject)
	if err != nil || old == nil || bytes.Equal(old.Data, m.Data) {
		return err
	}
	if err := f.stream.SecureDeleteMsg(ctx, old.Sequence); err != nil {
		return fmt.Errorf("erase an outdated copy of %s: %w", m.Subject, err)
	}
	return publisher.publish(ctx, &nats.Msg{Subject: m.Subject, Data: m.Data})
}

// listMissing returns the effects whose payloads were stored once, and are lacking.
func (f *payloadFill) listMissing() (effects []events.EffectID) {
	for _, p := range f.lacking {
		if p.effect != "" {
			effects = append(effects, p.effect)
		}
	}
	slices.Sort(effects)
	return effects
}

// fetchPayloadKey takes a lost payload key from the keyring of the source or of the node's backup.
// [recovery.findMissingKey] reports a failure.
func (rec *recovery) fetchPayloadKey(ctx context.Context) {
	d := rec.node.dir
	hasKey := func() bool {
		_, err := site.LoadPayloadKey(d.Home)
		return err == nil
	}
	install := func(ring *keyring.Keyring) bool {
		keys := ring.NewestFirst(events.KeyOfPayloads)
		return len(keys) > 0 && d.Home.ReplaceKey(events.KeyOfPayloads, rec.projected.Keys, site.Now().Wall, func() []byte { return keyring.FormatPayloadKeys(keys) }) == nil
	}
	for _, backup := range []string{rec.backupDir, d.Config.Backup} {
		if !hasKey() {
			_, _ = site.KeySources{Options: d.Options, Ledger: d.Home.LedgerID(), Backup: backup}.Find(ctx, install)
		}
	}
}

// findMissingKey returns the file of the payload key if the ledger needs it and it cannot be read.
func (rec *recovery) findMissingKey() string {
	h, state := rec.node.dir.Home, rec.audit.State()
	if _, err := site.LoadPayloadKey(h); err == nil {
		return ""
	}
	if state.Protects("") || site.NeedsPayloadKey(state) {
		return h.PayloadKeyFile()
	}
	return ""
}
