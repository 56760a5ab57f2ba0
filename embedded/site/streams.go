package site

import (
	"context"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/effectd/effectd/aggregate/ledger/intake"
	"github.com/effectd/effectd/aggregate/ledger/sealed"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/archive"
	"github.com/effectd/effectd/events/eventlog"
	"github.com/effectd/effectd/events/eventlog/beside"
)

// StreamLimits returns the configuration from which the size limits of the auxiliary streams are
// taken.
//
// A node that has joined an existing ledger does not have that ledger's configuration file, and
// applying the default limits could truncate the streams. For such a node, StreamLimits returns
// values that leave the current limits unchanged.
func (d *Directory) StreamLimits() home.Config {
	c := d.Config
	if !d.Home.HoldsSettings(c) {
		c.RequestBytes, c.DenialBytes, c.PayloadBytes, c.ResponseBytes = beside.AsItIs, beside.AsItIs, beside.AsItIs, beside.AsItIs
	}
	return c
}

// IntakeConfig returns the configuration of the request and denial streams.
func IntakeConfig(c home.Config, replicas int) intake.Config {
	return intake.Config{RequestBytes: int64(c.RequestBytes), RecordBytes: int64(c.Limits.RecordBytes), DenialBytes: int64(c.DenialBytes), Replicas: replicas,
		QueuedPerPrincipal: c.QueuedPerPrincipal}
}

// SealedStoreConfig returns the configuration of the payload and response streams. A payload stream of
// the default size begins small, and its leader grows it.
func SealedStoreConfig(c home.Config, replicas int) sealed.Config {
	if !c.NamesPayloadBytes() {
		c.PayloadBytes = beside.AsItIs
	}
	return sealed.Config{Bytes: int64(c.PayloadBytes), Replicas: replicas,
		ResponseBytes: int64(c.ResponseBytes), ResponseKeep: time.Duration(c.ResponseKeep), Overwrite: c.PayloadOverwrite}
}

// LoadPayloadKey reads the key that is used to encrypt protected payloads.
func LoadPayloadKey(h *home.Home) (*sealed.Key, error) {
	seed, err := h.PayloadKey()
	if err != nil {
		return nil, err
	}
	defer clear(seed)
	return sealed.ParseKey(seed)
}

// WithArchive returns c with the ledger's archive settings added.
func WithArchive(c eventlog.Config, settings home.Config) eventlog.Config {
	c.Archive, c.Purgeable = archive.NewSegments(settings.Archive.Dir), settings.Archive.Dir != ""
	return c
}

// StoreCompression converts the compression setting to its JetStream value.
func StoreCompression(setting string) jetstream.StoreCompression {
	if setting == home.CompressionS2 {
		return jetstream.S2Compression
	}
	return jetstream.NoCompression
}

// ForEachEntry calls `use` for each entry from sequence `first` through `last`, all of which must
// exist. It stops early if `use` returns false or an error.
func ForEachEntry(ctx context.Context, log eventlog.Log, first, last uint64, use func(events.Stored) (more bool, err error)) error {
	for next := first; next <= last; {
		entries, err := log.Read(ctx, next, 0)
		// A lagging replica may wrongly report that the log ends here.
		if err == nil && len(entries) == 0 {
			entries = make([]events.Stored, 1)
			entries[0], err = eventlog.Seen(ctx, log, next)
		}
		if err != nil {
			return err
		}
		for _, s := range entries[:min(uint64(len(entries)), last-next+1)] {
			if more, err := use(s); !more || err != nil {
				return err
			}
			next++
		}
	}
	return nil
}
