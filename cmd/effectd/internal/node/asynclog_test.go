package node

import (
	"encoding/json"
	"io"
	"log/slog"
	"strings"
	"testing"
	"time"
)

func TestJSONLogReportsDroppedLines(t *testing.T) {
	t.Parallel()
	r, w := io.Pipe()
	lines := newAsyncLog(w, logFormatJSON)
	log := logFormatJSON.newLogger(lines, slog.LevelInfo)
	for range maxBufferedLogLines + 2 {
		log.Info("waiting", "for", time.Second)
	}
	go func() {
		lines.lines <- nil
		<-lines.done
		_ = w.Close()
	}()
	text, err := io.ReadAll(r)
	if err != nil {
		t.Fatal(err)
	}
	for line := range strings.Lines(string(text)) {
		var record map[string]any
		if err := json.Unmarshal([]byte(line), &record); err != nil || record["time"] == nil || record["level"] == nil || record["msg"] == nil {
			t.Errorf("line = %q, want a JSON record with a time, a level and a message", line)
		}
	}
	for _, want := range []string{"dropped log lines", `"for":"1s"`} {
		if !strings.Contains(string(text), want) {
			t.Errorf("the log does not contain %s", want)
		}
	}
}
