package eventlog

import (
	"context"
	"fmt"

	"github.com/nats-io/nats.go/jetstream"
)

// Salvage opens a damaged log for reading only, ignoring any data loss that the server reports. As
// usual, Read returns only consecutive entries, and fails when it reaches a damaged or missing
// entry.
func Salvage(ctx context.Context, js jetstream.JetStream, cfg Config) (*Stream, error) {
	cfg.Copy = cfg.streamName()
	stream, err := js.Stream(ctx, cfg.Copy)
	if err != nil {
		return nil, fmt.Errorf("salvage: %w", wrapStreamLookupError(cfg.Copy, err))
	}
	return newStream(js, stream, cfg), nil
}
