package eventlog

import (
	"context"
	"fmt"

	"github.com/nats-io/nats.go/jetstream"
)

// Grow gives the stream room for so many bytes, since a log that is full would stay full
// for ever. It never takes room away, and changes nothing else.
func (s *Stream) Grow(ctx context.Context, bytes int64) error {
	info, err := s.info(ctx)
	if err != nil || info.Config.MaxBytes >= bytes {
		return err
	}
	larger := info.Config
	larger.MaxBytes = bytes
	return s.update(ctx, larger, "give the log more room")
}

// Compress configures how full blocks of the log are stored, and reports whether that is a change.
// A server follows it from its next start on. What is stored already stays as it is.
func (s *Stream) Compress(ctx context.Context, how jetstream.StoreCompression) (changed bool, err error) {
	info, err := s.info(ctx)
	if err != nil || info.Config.Compression == how {
		return false, err
	}
	other := info.Config
	other.Compression = how
	err = s.update(ctx, other, "change the compression of the log")
	return err == nil, err
}

func (s *Stream) update(ctx context.Context, to jetstream.StreamConfig, what string) error {
	ctx, cancel := context.WithTimeout(ctx, s.cfg.AckWait)
	defer cancel()
	if _, err := s.js.UpdateStream(ctx, to); err != nil {
		return fmt.Errorf("%s: %w", what, err)
	}
	return nil
}
