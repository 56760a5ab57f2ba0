package main

import (
	"encoding/json"
	"io"
	"log/slog"
	"strings"
	"syscall"
	"testing"
	"time"
)

// parseLogRecords parses log output in JSON format. It fails the test if any line is not a valid
// log record.
func parseLogRecords(t *testing.T, log string) (records []map[string]any) {
	t.Helper()
	for line := range strings.Lines(log) {
		var r map[string]any
		if err := json.Unmarshal([]byte(line), &r); err != nil || r["time"] == nil || r["level"] == nil || r["msg"] == nil {
			t.Fatalf("not a log record (%v): %s", err, line)
		}
		records = append(records, r)
	}
	if len(records) == 0 {
		t.Fatal("the log is empty")
	}
	return records
}

// With --log-format json, every line on standard error is a JSON record, even for a fatal error.
func TestJSONLogFormatAppliesToEveryLine(t *testing.T) {
	t.Parallel()
	dir := newLedgerDir(t)
	node := serve(t, dir, "--log-format", "json", "-v")
	second := effectd(t, "serve", "--data", dir, "--listen", "127.0.0.1:0", "--log-format", "json").want(t, 1)
	records := parseLogRecords(t, second.err)
	if last := records[len(records)-1]; last["level"] != "ERROR" || last["exit_code"] != 1.0 || last["next"] == nil {
		t.Errorf("last record: %v", last)
	}
	if code := node.signalAndWait(t, syscall.SIGTERM); code != 0 {
		t.Errorf("exit code %d", code)
	}
	parseLogRecords(t, node.errs.String())
	effectd(t, "serve", "--data", dir, "--log-format", "xml").want(t, 2).wantStderr(t, "json")
}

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
	parseLogRecords(t, string(text))
	for _, want := range []string{"dropped log lines", `"for":"1s"`} {
		if !strings.Contains(string(text), want) {
			t.Errorf("the log does not contain %s", want)
		}
	}
}
