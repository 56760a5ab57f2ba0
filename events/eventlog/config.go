package eventlog

import (
	"cmp"
	"errors"
	"fmt"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// Config specifies how to create a log and the requirements that an existing log must meet. Zero
// values select defaults.
type Config struct {
	// LedgerID is the ID of the ledger that all entries must belong to. If it is empty, the ID is
	// taken from the first entry that is read.
	LedgerID events.LedgerID
	// Replicas is the minimum number of replicas (default 1).
	Replicas int
	// MaxBytes is the size limit of a stream created by Create (default 1 GiB).
	MaxBytes int64
	// Compression is the block compression of a stream created by Create (default none).
	Compression jetstream.StoreCompression
	// AckWait is the timeout for each request to the server (default 2 s).
	AckWait time.Duration
	// Poll, if set, makes Tail poll with direct gets at this interval. Use it for readers that are
	// not permitted to create consumers.
	Poll time.Duration
	// Alone declares that this Stream is the only writer. Tail then delivers each entry as soon as
	// the append is acknowledged, without reading the entry back.
	Alone bool
	// Copy is the name of a stream, such as a mirror, to read instead of the log. A copy is
	// read-only, and its configuration is not checked.
	Copy string
	// Purgeable tells Create to allow archived entries to be purged from the new stream.
	Purgeable bool
	// Archive serves the entries that have been purged from the stream. If nil, reading a purged
	// entry fails.
	Archive Archive
	// Omitted is the last segment whose entries a restore leaves out of the stream. Create begins the
	// stream after it. Attach accepts a stream that begins there, although it may not have the `archived`
	// event yet.
	Omitted events.Archived
}

const (
	defaultMaxBytes = 1 << 30
	defaultAckWait  = 2 * time.Second

	// The server's deduplication window can be short, because the expected sequence number already
	// prevents duplicates. A longer window would only waste server memory on storing event IDs.
	duplicateWindow    = 5 * time.Second
	maxDuplicateWindow = 2 * time.Minute
)

// Validate returns an error that lists every invalid field.
func (c Config) Validate() error {
	var errs []error
	if c.Replicas < 0 || c.Replicas > 5 {
		errs = append(errs, errors.New("replicas: must be between 1 and 5"))
	}
	if c.MaxBytes < 0 {
		errs = append(errs, errors.New("the maximum log size must not be negative"))
	}
	if c.AckWait < 0 {
		errs = append(errs, errors.New("the acknowledgement timeout must not be negative"))
	}
	if c.Poll < 0 {
		errs = append(errs, errors.New("the poll interval must not be negative"))
	}
	if len(errs) > 0 {
		return fmt.Errorf("log configuration: %w", errors.Join(errs...))
	}
	return nil
}

// streamName returns the name of the stream to read.
func (c Config) streamName() string { return cmp.Or(c.Copy, wire.LogStream) }

func (c Config) withDefaults() Config {
	c.Replicas = cmp.Or(c.Replicas, 1)
	c.MaxBytes = cmp.Or(c.MaxBytes, defaultMaxBytes)
	c.AckWait = cmp.Or(c.AckWait, defaultAckWait)
	return c
}

// ledgerIDKey is the stream metadata key that records which ledger the stream was created for. Its
// value is the ledger ID.
const ledgerIDKey = "effectd_ledger_id"

// StreamConfig returns the configuration that Create uses. The owner of an external server can use
// it to create the stream in advance.
func (c Config) StreamConfig() jetstream.StreamConfig {
	c = c.withDefaults()
	made := map[string]string{}
	if c.LedgerID != "" {
		made[ledgerIDKey] = string(c.LedgerID)
	}
	stream := jetstream.StreamConfig{
		Name:        wire.LogStream,
		Description: "The log of an effectd ledger. Never update, purge or delete it.",
		Subjects:    []string{wire.LogSubject},
		Storage:     jetstream.FileStorage,
		Replicas:    c.Replicas,
		Retention:   jetstream.LimitsPolicy,
		Discard:     jetstream.DiscardNew,
		MaxBytes:    c.MaxBytes,
		Compression: c.Compression,
		MaxMsgs:     -1,
		MaxMsgSize:  -1,
		Duplicates:  duplicateWindow,
		DenyDelete:  true,
		DenyPurge:   true,
		AllowDirect: true,
		Metadata:    made,
	}
	if c.Omitted.Last > 0 {
		stream.FirstSeq = c.Omitted.Last + 1
	}
	if c.Purgeable {
		return Purgeable(stream, c.LedgerID)
	}
	return stream
}
