package offline

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/events/wire"
	"github.com/effectd/effectd/projector/heads"
)

// ErrAccountLimits is returned when the JetStream limits of the ledger's account are too low.
var ErrAccountLimits = errors.New("the JetStream limits of the ledger's NATS account are too low")

const (
	// minAckPending is the largest max_ack_pending value that any of the ledger's consumers
	// requires.
	minAckPending = 1024
	// minConsumers is the number of JetStream consumers that a ledger needs when it has one node
	// and the default users.
	minConsumers = 16
)

// streamSizes returns the maximum size of each stream, including those that a node creates later.
func streamSizes(c home.Config) map[string]int64 {
	return map[string]int64{
		wire.LogStream: int64(c.Limits.LogBytes), wire.FeedStream: int64(c.FeedBytes), wire.HeadStream: heads.MaxBytes,
		wire.RequestStream: int64(c.RequestBytes), wire.DenialStream: int64(c.DenialBytes),
		wire.PayloadStream: int64(c.PayloadBytes), wire.ResponseStream: int64(c.ResponseBytes),
	}
}

// checkAccountLimits checks the JetStream limits of the NATS account. If any are too low for the
// ledger, it returns an error that wraps [ErrAccountLimits] and lists them.
func checkAccountLimits(ctx context.Context, js jetstream.JetStream, c home.Config) error {
	account, err := js.AccountInfo(ctx)
	if err != nil {
		return fmt.Errorf("read the account limits: %w", err)
	}
	// If the account does not use tiered limits, every replica counts toward its storage limit.
	tier, copies := account.Tier, int64(c.Replicas)
	if t, ok := account.Tiers[fmt.Sprintf("R%d", c.Replicas)]; ok {
		tier, copies = t, 1
	} else if len(account.Tiers) > 0 {
		return nil // creating the log will fail with a more specific server error
	}
	if short := describeInsufficientLimits(tier.Limits, streamSizes(c), copies); len(short) > 0 {
		return fmt.Errorf("%w: %s", ErrAccountLimits, strings.Join(short, "; "))
	}
	return nil
}

// describeInsufficientLimits describes the account limits that are too low for streams of the given
// sizes.
func describeInsufficientLimits(l jetstream.AccountLimits, sizes map[string]int64, copies int64) (short []string) {
	var total int64
	for _, size := range sizes {
		total += size * copies
	}
	for _, limit := range []struct {
		name       string
		have, need int64
	}{
		{"max_file (storage in bytes)", l.MaxStore, total},
		{"disk_max_stream_bytes", l.StoreMaxStreamBytes, slices.Max(slices.Collect(maps.Values(sizes)))},
		{"max_streams", int64(l.MaxStreams), int64(len(sizes))},
		{"max_consumers", int64(l.MaxConsumers), minConsumers},
		{"max_ack_pending", int64(l.MaxAckPending), minAckPending},
	} {
		if limit.have > 0 && limit.have < limit.need {
			short = append(short, fmt.Sprintf("%s is %d, but the ledger needs %d", limit.name, limit.have, limit.need))
		}
	}
	return short
}

// AccountRemedy is the hint that is shown with [ErrAccountLimits].
const AccountRemedy = "raise the limits on every server, or lower the stream sizes in effectd.yaml"
