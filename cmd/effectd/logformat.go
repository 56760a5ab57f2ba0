package main

import (
	"fmt"
	"io"
	"log/slog"
	"strings"
)

// A logFormat is the value of --log-format.
type logFormat string

const jsonLog logFormat = "json"

// logger returns a logger that writes each record to w as one line.
func (f logFormat) logger(w io.Writer, level slog.Level) *slog.Logger {
	if f == jsonLog {
		return slog.New(slog.NewJSONHandler(w, &slog.HandlerOptions{Level: level, ReplaceAttr: useStringMethod}))
	}
	return slog.New(slog.NewTextHandler(w, &slog.HandlerOptions{Level: level}))
}

// useStringMethod formats a log attribute with its String method, as slog's text handler does.
// Otherwise the JSON handler would print durations in nanoseconds and expose fields that String
// omits.
func useStringMethod(_ []string, a slog.Attr) slog.Attr {
	if _, ok := a.Value.Any().(fmt.Stringer); ok && a.Value.Kind() != slog.KindTime {
		a.Value = slog.StringValue(fmt.Sprint(a.Value.Any()))
	}
	return a
}

// failToLog is like [env.fail], but instead of printing the error, it writes the error and the
// suggested next step to log as a single record.
func (e *env) failToLog(log *slog.Logger, err error) exit {
	var text strings.Builder
	captured := *e
	captured.err = &text
	code := captured.fail(err)
	attrs := []any{"err", err, "exit_code", code}
	if _, next, ok := strings.Cut(text.String(), "→ "); ok {
		attrs = append(attrs, "next", strings.TrimSpace(next))
	}
	log.Error("exiting", attrs...)
	return exit(code)
}
