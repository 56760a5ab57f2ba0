package offline

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/effectd/effectd/embedded/internal/backupstore"
	"github.com/effectd/effectd/embedded/internal/keyring"
	"github.com/effectd/effectd/embedded/internal/site"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/archive"
	"github.com/effectd/effectd/events/wire"
)

// restorePayloadStream restores the payloads from the backup, if their stream was missing or has
// been rolled back.
func (rec *recovery) restorePayloadStream(ctx context.Context, js jetstream.JetStream) error {
	if rec.backupDir == "" {
		return nil
	}
	store, err := backupstore.Open(rec.backupDir)
	if err != nil {
		return err
	}
	n, err := restorePayloads(ctx, store, js)
	if err != nil {
		return fmt.Errorf("recover %s: %w", wire.PayloadStream, err)
	}
	if n > 0 { // the stream is no longer empty
		rec.recreated = slices.DeleteFunc(rec.recreated, func(s string) bool { return s == wire.PayloadStream })
	}
	return nil
}

// restorePayloads publishes the backup's payloads that are newer than anything in the stream. An
// older payload that the stream lacks has been shredded.
func restorePayloads(ctx context.Context, store backupstore.Store, js jetstream.JetStream) (n int, err error) {
	stream, err := js.Stream(ctx, wire.PayloadStream)
	if errors.Is(err, jetstream.ErrStreamNotFound) { // the ledger predates protected payloads
		return 0, nil
	} else if err != nil {
		return 0, err
	}
	had := stream.CachedInfo().State
	err = store.Payloads(ctx, func(m archive.Message) error {
		if had.LastSeq > 0 && (m.Seq <= had.LastSeq || !m.Time.Time().After(had.LastTime)) {
			return nil
		}
		_, err := js.PublishMsg(ctx, &nats.Msg{Subject: m.Subject, Header: m.Header, Data: m.Data})
		var refused *jetstream.APIError
		if errors.As(err, &refused) && refused.ErrorCode == errCodeSubjectExists {
			// This is a second copy of a payload that was shredded and later sealed again.
			return nil
		}
		n++
		return err
	})
	return n, err
}

// errCodeSubjectExists is the server's error code for a subject that already has a message.
const errCodeSubjectExists = 10077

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
