package node

import (
	"bytes"
	"io"
	"log/slog"
	"sync/atomic"
	"time"
)

// An asyncLog buffers log lines so that the node never blocks on a slow writer, such as a pipe
// without a reader. If the buffer is full, lines are dropped and counted.
type asyncLog struct {
	to      io.Writer
	direct  *slog.Logger // bypasses the buffer
	lines   chan []byte  // a nil line tells the writer goroutine to stop
	dropped atomic.Int64
	done    chan struct{}
}

const (
	maxBufferedLogLines = 4096
	flushTimeout        = time.Second
)

func newAsyncLog(to io.Writer, format logFormat) *asyncLog {
	l := &asyncLog{to: to, direct: format.newLogger(to, slog.LevelWarn), lines: make(chan []byte, maxBufferedLogLines), done: make(chan struct{})}
	go l.drain()
	return l
}

func (l *asyncLog) drain() {
	defer close(l.done)
	for line := range l.lines {
		if n := l.dropped.Swap(0); n > 0 {
			l.direct.Warn("dropped log lines because the output was blocked", "lines", n)
		}
		if line == nil {
			return
		}
		_, _ = l.to.Write(line)
	}
}

// Write buffers a line. It never blocks or fails.
func (l *asyncLog) Write(line []byte) (int, error) {
	select {
	case l.lines <- bytes.Clone(line):
	default:
		l.dropped.Add(1)
	}
	return len(line), nil
}

// flush writes the buffered lines, and gives up after flushTimeout.
func (l *asyncLog) flush() {
	timeout := time.NewTimer(flushTimeout)
	defer timeout.Stop()
	select {
	case l.lines <- nil:
	case <-timeout.C:
		return
	}
	select {
	case <-l.done:
	case <-timeout.C:
	}
}
