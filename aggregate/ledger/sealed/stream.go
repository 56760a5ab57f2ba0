package sealed

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/effectd/effectd/events/wire"
)

// Config is how the stream is made. Zero means default.
type Config struct {
	Bytes    int64 // of all sealed payloads (1 GiB)
	Replicas int   // (1)

	// ResponseBytes limits the size of all kept responses (default 256 MiB). If it is
	// beside.AsItIs, an existing stream keeps its limit.
	ResponseBytes int64
	// ResponseKeep is how long a response is kept if its operation does not specify that
	// (default 7 days).
	ResponseKeep time.Duration
}

// sealedBy is the metadata that names the key of the payloads in a stream.
const sealedBy = "effectd_payload_key"

// Stream keeps each payload once, and refuses more when it is full.
func (c Config) Stream(public string) jetstream.StreamConfig {
	c.Bytes = cmp.Or(c.Bytes, 1<<30)
	return jetstream.StreamConfig{
		Name: wire.PayloadStream, Description: "Sealed payloads of protected effects.", Subjects: []string{wire.PayloadPrefix + "*.*"},
		Storage: jetstream.FileStorage, Replicas: max(1, c.Replicas), Retention: jetstream.LimitsPolicy,
		Discard: jetstream.DiscardNew, MaxBytes: c.Bytes, MaxMsgsPerSubject: 1, DiscardNewPerSubject: true,
		DenyPurge: true, // and not delete: that is how one is shredded
		Metadata:  map[string]string{sealedBy: public},
	}
}

// Create makes the stream; it is for `init` alone.
func Create(ctx context.Context, js jetstream.JetStream, c Config, k *Key) error {
	if _, err := js.CreateStream(ctx, c.Stream(k.public)); err != nil {
		return fmt.Errorf("create %s: %w", wire.PayloadStream, err)
	}
	return nil
}
