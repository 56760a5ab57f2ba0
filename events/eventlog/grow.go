package eventlog

import (
	"context"
	"fmt"

	"github.com/nats-io/nats.go/jetstream"
)

// Grow raises the stream's size limit. Apart from archiving, this is the only way to make room in a
// full log. Grow never lowers the limit or changes any other setting.
func (s *Stream) Grow(ctx context.Context, bytes int64) error {
	info, err := s.fetchInfo(ctx)
	if err != nil || info.Config.MaxBytes >= bytes {
		return err
	}
	larger := info.Config
	larger.MaxBytes = bytes
	return s.updateConfig(ctx, larger, "raise the log's size limit")
}

// Compress sets the algorithm that the server uses to compress the log's storage blocks once they
// are full, and reports whether the setting changed. The new setting takes effect when the server
// restarts, and does not affect existing blocks.
func (s *Stream) Compress(ctx context.Context, how jetstream.StoreCompression) (changed bool, err error) {
	info, err := s.fetchInfo(ctx)
	if err != nil || info.Config.Compression == how {
		return false, err
	}
	other := info.Config
	other.Compression = how
	err = s.updateConfig(ctx, other, "change the log's compression")
	return err == nil, err
}

func (s *Stream) updateConfig(ctx context.Context, to jetstream.StreamConfig, what string) error {
	ctx, cancel := context.WithTimeout(ctx, s.cfg.AckWait)
	defer cancel()
	if _, err := s.js.UpdateStream(ctx, to); err != nil {
		return fmt.Errorf("%s: %w", what, err)
	}
	return nil
}
