package once

import (
	"context"
	"log/slog"
	"strings"

	"github.com/effectd/effectd/events/client"
)

// WithWarnings returns an option that passes the text of each warning to show.
func WithWarnings(show func(string)) client.OnceOption {
	return client.WithLogger(slog.New(warningHandler(show)))
}

type warningHandler func(string)

func (warningHandler) Enabled(context.Context, slog.Level) bool { return true }
func (h warningHandler) WithAttrs([]slog.Attr) slog.Handler     { return h }
func (h warningHandler) WithGroup(string) slog.Handler          { return h }

func (h warningHandler) Handle(_ context.Context, r slog.Record) error {
	h(strings.TrimPrefix(r.Message, "effectd: "))
	return nil
}
