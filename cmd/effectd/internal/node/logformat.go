package node

import (
	"fmt"
	"io"
	"log/slog"
	"strings"

	"github.com/effectd/effectd/cmd/effectd/internal/cli"
)

// A logFormat is the value of --log-format.
type logFormat string

const (
	logFormatText logFormat = "text"
	logFormatJSON logFormat = "json"
)

// newLogger returns a logger that writes each record to w as one line.
func (f logFormat) newLogger(w io.Writer, level slog.Level) *slog.Logger {
	if f == logFormatJSON {
		return slog.New(slog.NewJSONHandler(w, &slog.HandlerOptions{Level: level, ReplaceAttr: formatStringerAttr}))
	}
	return slog.New(slog.NewTextHandler(w, &slog.HandlerOptions{Level: level}))
}

// formatStringerAttr formats a log attribute with its String method, as slog's text handler does.
// Otherwise the JSON handler would print durations in nanoseconds and expose fields that String
// omits.
func formatStringerAttr(_ []string, a slog.Attr) slog.Attr {
	if _, ok := a.Value.Any().(fmt.Stringer); ok && a.Value.Kind() != slog.KindTime {
		a.Value = slog.StringValue(fmt.Sprint(a.Value.Any()))
	}
	return a
}

// reportErrorToLog is like [cli.Env.ReportError], but instead of printing the error, it writes the
// error and the suggested next step to log as a single record.
func reportErrorToLog(e *cli.Env, log *slog.Logger, err error) cli.ExitStatus {
	var text strings.Builder
	captured := *e
	captured.Err = &text
	code := captured.ReportError(err)
	attrs := []any{"err", err, "exit_code", code}
	if _, next, ok := strings.Cut(text.String(), "→ "); ok {
		attrs = append(attrs, "next", strings.TrimSpace(next))
	}
	log.Error("exiting", attrs...)
	return cli.ExitStatus(code)
}
