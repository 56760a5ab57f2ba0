package natsserver

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"strings"
	"sync/atomic"
	"syscall"

	"github.com/effectd/effectd/events/wire"
)

// serverLogger forwards the server's log messages to slog. The server's own logger exits the
// process on a fatal error, whereas serverLogger saves the error for [Start] to return.
type serverLogger struct {
	log   *slog.Logger
	fatal atomic.Pointer[error]
	stuck atomic.Bool // see [Server.Stuck]
	// onWriteError is called when a stream's store reports a failed write. The store holds its lock.
	onWriteError func(stream string)
}

func (l *serverLogger) Noticef(format string, v ...any) { l.write(slog.LevelDebug, format, v) }
func (l *serverLogger) Debugf(format string, v ...any)  { l.write(slog.LevelDebug, format, v) }
func (l *serverLogger) Warnf(format string, v ...any)   { l.write(slog.LevelWarn, format, v) }

const inboxAdvice = "; this client gets no replies, although its requests can take effect; it must set the inbox prefix " +
	wire.InboxPrefix + "TENANT.USER, as in the output of effectd user list --nats-contexts"

// Errorf logs an error. Permission violations are client errors, so they are logged as warnings.
func (l *serverLogger) Errorf(format string, v ...any) {
	if stream, found := parseWriteError(format); found {
		l.onWriteError(stream)
	}
	level := slog.LevelError
	if strings.Contains(strings.ToLower(format), "critical write error") || strings.Contains(format, "will be DISABLED") {
		l.stuck.Store(true)
	}
	if strings.Contains(format, "Publish Violation") || strings.Contains(format, "Subscription Violation") {
		level = slog.LevelWarn
	}
	if strings.Contains(format, `Subscription Violation - Subject "`+wire.InboxPrefix) {
		format += inboxAdvice
	}
	if isHealthProbe(format, v) {
		level = slog.LevelDebug
	}
	l.write(level, format, v)
}

// isHealthProbe reports whether a message is about a peer that disconnected instead of completing a TLS
// handshake. A client that rejects the handshake sends an alert, which is another error.
func isHealthProbe(format string, v []any) bool {
	if !strings.Contains(format, "TLS handshake error") || len(v) == 0 {
		return false
	}
	err, _ := v[0].(error)
	return errors.Is(err, io.EOF) || errors.Is(err, syscall.ECONNRESET)
}

// Tracef discards traces, because they contain payloads.
func (l *serverLogger) Tracef(string, ...any) {}

func (l *serverLogger) Fatalf(format string, v ...any) {
	err := fmt.Errorf(format, v...)
	l.fatal.CompareAndSwap(nil, &err)
	l.write(slog.LevelError, format, v)
}

func (l *serverLogger) write(level slog.Level, format string, v []any) {
	if l.log.Enabled(context.Background(), level) {
		l.log.Log(context.Background(), level, "nats server: "+fmt.Sprintf(format, v...))
	}
}

func (l *serverLogger) fatalError() error {
	if p := l.fatal.Load(); p != nil {
		return *p
	}
	return nil
}
