package sealed

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/effectd/effectd/events/wire"
)

// Config configures the payload and response streams. Fields that are zero use their default
// values.
type Config struct {
	// Bytes limits the total size of the stored payloads (default 1 GiB). The value [beside.AsItIs]
	// leaves an existing stream's limit unchanged.
	Bytes    int64
	Replicas int // number of replicas of each stream (default 1)

	// ResponseBytes limits the total size of stored responses (default 256 MiB). The value
	// [beside.AsItIs] leaves an existing stream's limit unchanged.
	ResponseBytes int64
	// ResponseKeep is how long a response is kept if its operation does not set `response_keep`.
	// The default is 7 days.
	ResponseKeep time.Duration

	// Overwrite makes an external server erase each expired payload, for which it rewrites a block.
	Overwrite bool
	// Embedded, if not nil, is the embedded server that has the streams.
	Embedded blockStore
}

// A blockStore gives access to the files of streams, which the JetStream API does not.
type blockStore interface {
	// BoundCaches reduces the size of the blocks of all streams.
	BoundCaches()
	// DropOldestBlocks deletes the oldest blocks if they have only messages from `first` through
	// `last`. It returns the sequence number before which all messages are gone, or zero.
	DropOldestBlocks(stream string, first, last uint64) (before uint64, err error)
	// EraseDeleted removes a subject's deleted messages from the files, and reports whether there were any.
	EraseDeleted(stream, subject string) (found bool, err error)
	// OpenBlock returns the first sequence number of the block that is still being written.
	OpenBlock(stream string) (first uint64, err error)
	// CompactBlocks removes the deleted messages from the files of all other blocks.
	CompactBlocks(stream string) error
}

// payloadKeyMetadata is the name of the stream metadata entry that holds the public half of the
// payload encryption key.
const payloadKeyMetadata = "effectd_payload_key"

// Stream returns the configuration of the payload stream. The stream stores each payload once, and
// rejects new payloads when full.
func (c Config) Stream(public string) jetstream.StreamConfig {
	c.Bytes = cmp.Or(c.Bytes, 1<<30)
	return jetstream.StreamConfig{
		Name: wire.PayloadStream, Description: "Sealed payloads of protected effects.", Subjects: []string{wire.PayloadPrefix + "*.*"},
		Storage: jetstream.FileStorage, Replicas: max(1, c.Replicas), Retention: jetstream.LimitsPolicy,
		Discard: jetstream.DiscardNew, MaxBytes: c.Bytes, MaxMsgsPerSubject: 1, DiscardNewPerSubject: true,
		// deleting single messages must remain possible, because shredding depends on it
		DenyPurge: true,
		Metadata:  map[string]string{payloadKeyMetadata: public},
	}
}

// Create creates the payload stream. It must be called only by `effectd init`.
func Create(ctx context.Context, js jetstream.JetStream, c Config, k *Key) error {
	c.Bytes = max(c.Bytes, 0) // a new stream has no limit to leave unchanged
	config := c.Stream(k.public)
	// Payloads have no message IDs, and a starting server reads all messages within this window. Older
	// streams have the default of two minutes, so [Config.Stream] must not require the value.
	config.Duplicates = 100 * time.Millisecond
	if _, err := js.CreateStream(ctx, config); err != nil {
		return fmt.Errorf("create %s: %w", wire.PayloadStream, err)
	}
	return nil
}

// Grow raises the size limit of the payload stream. A server reserves each stream's limit, so Grow
// first creates the response stream, which might not fit afterwards.
func (s *Store) Grow(ctx context.Context, bytes int64) error {
	if s.config.Embedded == nil {
		if _, err := s.responses.ensureStream(ctx); err != nil {
			return err
		}
	}
	s.mu.Lock() // attach updates the stream too
	defer s.mu.Unlock()
	stream, err := s.js.Stream(ctx, wire.PayloadStream)
	if err != nil || stream.CachedInfo().Config.MaxBytes >= bytes {
		return err
	}
	config := stream.CachedInfo().Config
	config.MaxBytes = bytes
	_, err = s.js.UpdateStream(ctx, config)
	return err
}

// PublicKey returns the newest public key that a node has recorded in the payload stream.
func PublicKey(ctx context.Context, js jetstream.JetStream) (string, error) {
	stream, err := js.Stream(ctx, wire.PayloadStream)
	if err != nil {
		return "", err
	}
	return stream.CachedInfo().Config.Metadata[payloadKeyMetadata], nil
}
