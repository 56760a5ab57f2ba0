package intake

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/effectd/effectd/events/wire"
)

// Config configures the request and denial streams. Fields that are zero use their default values.
type Config struct {
	RequestBytes int64 // maximum total size of the queued requests (default 256 MiB)
	RecordBytes  int64 // maximum size of one log record (default 64 KiB)
	DenialBytes  int64 // maximum total size of the stored denials (default 64 MiB)
	Replicas     int   // number of replicas of each stream (default 1)
	// QueuedPerPrincipal is the number of requests that one principal can queue. By default, it is the
	// number of requests of the largest size that fill a quarter of RequestBytes.
	QueuedPerPrincipal int64
	// Listener, if not nil, is a connection on which an idle intake subscribes to the requests'
	// subjects instead of polling the stream. Set it only if the stream cannot be lost while the intake
	// runs, because a producer would then get a timeout instead of "no responders".
	Listener *nats.Conn
	// Purger, if not nil, removes many decided requests with one fsync. The stream denies purges through
	// the JetStream API, so only an embedded server can provide it.
	Purger purger
}

// A purger removes a stream's messages on a subject, up to and including a sequence number.
type purger interface {
	PurgeThrough(stream, subject string, seq uint64) error
}

const (
	envelopeBytes = 16 << 10 // allowance for the parts of a request other than the payload
	queueShares   = 4        // by default, a principal can fill at most 1/queueShares of the queue
	// maxDenialsPerCode is the maximum number of denials kept for each tenant and error code. The
	// limit prevents a flood of denials with one code from evicting all the others.
	maxDenialsPerCode = 20_000
	apiTimeout        = 5 * time.Second
)

func (c Config) withDefaults() Config {
	c.RequestBytes = cmp.Or(c.RequestBytes, 256<<20)
	c.RecordBytes = cmp.Or(c.RecordBytes, 64<<10)
	c.DenialBytes = cmp.Or(c.DenialBytes, 64<<20)
	c.Replicas = max(c.Replicas, 1)
	return c
}

// RequestStream returns the configuration of the work queue. A full queue rejects new requests and
// never drops old ones.
func (c Config) RequestStream() jetstream.StreamConfig {
	c = c.withDefaults()
	largest := c.RecordBytes + envelopeBytes
	return jetstream.StreamConfig{
		Name: wire.RequestStream, Description: "Submitted effects that are waiting to be decided.", Subjects: []string{wire.RequestPrefix + "*.*"},
		Storage: jetstream.FileStorage, Replicas: c.Replicas, Retention: jetstream.WorkQueuePolicy,
		Discard: jetstream.DiscardNew, MaxBytes: c.RequestBytes, MaxMsgSize: int32(largest),
		MaxMsgsPerSubject: cmp.Or(c.QueuedPerPrincipal, max(1, c.RequestBytes/queueShares/largest)), DiscardNewPerSubject: true,
		// The server deduplicates messages by ID regardless of who sent them, so a long
		// deduplication window would let one producer suppress another producer's request. Use the
		// shortest window that the server allows.
		Duplicates: 100 * time.Millisecond,
		DenyPurge:  true, // deleting single messages must remain possible (invariant I8)
	}
}

// DenialStream returns the configuration of the stream that keeps the newest denials.
func (c Config) DenialStream() jetstream.StreamConfig {
	c = c.withDefaults()
	return jetstream.StreamConfig{
		Name: wire.DenialStream, Description: "Denied requests that are not recorded in the log.", Subjects: []string{wire.DeniedPrefix + "*.*"},
		Storage: jetstream.FileStorage, Replicas: c.Replicas, Retention: jetstream.LimitsPolicy,
		Discard: jetstream.DiscardOld, MaxBytes: c.DenialBytes, MaxMsgsPerSubject: maxDenialsPerCode,
		DenyDelete: true, DenyPurge: true, AllowDirect: true,
	}
}

// Create creates the request and denial streams. It must be called only by `effectd init`. At any
// later time, a stream that appears to be missing might just have unreadable data, and recreating
// it would delete the queued requests.
func Create(ctx context.Context, js jetstream.JetStream, c Config) error {
	for _, s := range []jetstream.StreamConfig{c.RequestStream(), c.DenialStream()} {
		if _, err := js.CreateStream(ctx, s); err != nil {
			return fmt.Errorf("create %s: %w", s.Name, err)
		}
	}
	return nil
}
