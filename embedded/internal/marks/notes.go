package marks

import (
	"context"
	"encoding/json/v2"
	"fmt"
	"maps"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// Notes is what the nodes of a ledger tell each other about the marks and a restore. The
// notes are kept in the metadata of the log's stream, because an entry would make the log diverge
// from the copies that can still complete it.
type Notes struct {
	Disputed []Mark   `json:"disputed,omitempty"`
	Restore  *Restore `json:"restore,omitzero"`
	// Backup is the backup that a leader has written most recently. A node that begins with an empty
	// disk can inherit it.
	Backup string `json:"backup,omitzero"`
	// Original is set if the ledger was restored from a backup that its original may still write.
	Original *Original `json:"original,omitzero"`
}

// Original tells every node of a restored ledger which backup to leave alone.
type Original struct {
	Backups []string `json:"backups"`
	// Seq and SHA256 identify the entry that recorded the restore. They are empty until it exists.
	Seq    uint64        `json:"seq"`
	SHA256 events.Digest `json:"sha256,omitzero"`
	// Taken is set once the owner has handed the backup over.
	Taken bool `json:"taken,omitzero"`
}

// A Restore is a recovery that has begun, and is not yet recorded in the log.
type Restore struct {
	Store events.Digest `json:"store"` // fingerprint of the stream that is being restored
	From  string        `json:"from"`
	// Anchors maps each node whose anchor has been compared with the log to the anchor's position.
	Anchors map[string]uint64 `json:"anchors,omitempty"`
	// Reached is the highest position of the marks that the nodes share.
	Reached uint64 `json:"reached,omitzero"`
	// Gap is set if a node has found that the log cannot be proven complete.
	Gap bool `json:"gap,omitzero"`
	// Refilled is set from when entries are appended to the stream until the queue, which is then
	// older than the log, has been checked.
	Refilled bool `json:"refilled,omitzero"`
}

// Anchored returns the position of the newest anchor that has been compared.
func (r *Restore) Anchored() (seq uint64) {
	for _, at := range r.Anchors {
		seq = max(seq, at)
	}
	return seq
}

const notesKey = "effectd-marks"

// ReadNotes returns the notes on the log's stream.
func ReadNotes(ctx context.Context, js jetstream.JetStream) (Notes, error) {
	n, _, err := readNotes(ctx, js)
	return n, err
}

func readNotes(ctx context.Context, js jetstream.JetStream) (n Notes, cfg jetstream.StreamConfig, err error) {
	stream, err := js.Stream(ctx, wire.LogStream)
	if err == nil {
		cfg = stream.CachedInfo().Config
		if cfg.Metadata[notesKey] != "" {
			err = json.Unmarshal([]byte(cfg.Metadata[notesKey]), &n)
		}
	}
	if err != nil {
		return Notes{}, cfg, fmt.Errorf("read the metadata of the stream %s: %w", wire.LogStream, err)
	}
	return n, cfg, nil
}

// EditNotes changes the notes on the log's stream, and writes nothing if they stay the same. Of two
// concurrent edits one can be lost. That is safe, because each node keeps its own conflicts and
// publishes them again, and a restore waits for any node that it does not list.
func EditNotes(ctx context.Context, js jetstream.JetStream, edit func(*Notes)) error {
	n, cfg, err := readNotes(ctx, js)
	if err != nil {
		return err
	}
	edit(&n)
	text := string(events.CanonicalOf(n))
	if len(n.Disputed) == 0 && n.Restore == nil && n.Backup == "" && n.Original == nil {
		text = ""
	}
	if text == cfg.Metadata[notesKey] {
		return nil
	}
	metadata := map[string]string{}
	maps.Copy(metadata, cfg.Metadata)
	metadata[notesKey] = text
	if text == "" {
		delete(metadata, notesKey)
	}
	cfg.Metadata = metadata
	if _, err := js.UpdateStream(ctx, cfg); err != nil {
		return fmt.Errorf("update the metadata of the stream %s: %w", wire.LogStream, err)
	}
	return nil
}
