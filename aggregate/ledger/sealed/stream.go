package sealed

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/effectd/effectd/events/wire"
)

// Config configures the streams. Zero values select the defaults.
type Config struct {
	Bytes    int64 // total size of sealed payloads (default 1 GiB)
	Replicas int   // default 1

	// ResponseBytes limits the total size of stored responses (default 256 MiB). The value
	// [beside.AsItIs] leaves an existing stream's limit unchanged.
	ResponseBytes int64
	// ResponseKeep is how long a response is kept if its operation does not set response_keep
	// (default 7 days).
	ResponseKeep time.Duration
}

// payloadKeyMetadata is the stream metadata entry that contains the public payload key.
const payloadKeyMetadata = "effectd_payload_key"

// Stream returns the configuration of the payload stream. The stream stores each payload once, and
// rejects new payloads when full.
func (c Config) Stream(public string) jetstream.StreamConfig {
	c.Bytes = cmp.Or(c.Bytes, 1<<30)
	return jetstream.StreamConfig{
		Name: wire.PayloadStream, Description: "Sealed payloads of protected effects.", Subjects: []string{wire.PayloadPrefix + "*.*"},
		Storage: jetstream.FileStorage, Replicas: max(1, c.Replicas), Retention: jetstream.LimitsPolicy,
		Discard: jetstream.DiscardNew, MaxBytes: c.Bytes, MaxMsgsPerSubject: 1, DiscardNewPerSubject: true,
		DenyPurge: true, // deletes stay allowed for shredding
		Metadata:  map[string]string{payloadKeyMetadata: public},
	}
}

// Create creates the payload stream. Only `effectd init` may call Create.
func Create(ctx context.Context, js jetstream.JetStream, c Config, k *Key) error {
	if _, err := js.CreateStream(ctx, c.Stream(k.public)); err != nil {
		return fmt.Errorf("create %s: %w", wire.PayloadStream, err)
	}
	return nil
}
