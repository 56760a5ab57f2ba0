package main

import (
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/effectd/effectd/cmd/effectd/internal/clierr"
	"github.com/effectd/effectd/embedded/natsserver"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/eventlog"
	"github.com/effectd/effectd/events/tiertest"
)

// appendNewerEntry appends an entry in a future format to the log of a stopped node.
func appendNewerEntry(t *testing.T, dir string) (seq uint64) {
	t.Helper()
	server, err := natsserver.Start(t.Context(), natsserver.Options{StoreDir: filepath.Join(dir, "nats"), MaxStore: 64 << 30, Logger: slog.New(slog.DiscardHandler)})
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = server.Shutdown(t.Context()) }()
	conn, err := server.Conn(t.Context(), natsserver.Ledger)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	js, err := jetstream.New(conn, jetstream.WithDefaultTimeout(waitTimeout))
	if err != nil {
		t.Fatal(err)
	}
	log, err := eventlog.Attach(t.Context(), js, eventlog.Config{AckWait: waitTimeout})
	if err != nil {
		t.Fatal(err)
	}
	last, err := log.Last(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	end, err := eventlog.Seen(t.Context(), log, last)
	if err != nil {
		t.Fatal(err)
	}
	e := end.Entry
	e.V, e.Seq, e.Prev = events.NewestLogFormat+1, end.Seq+1, end.SHA256
	e.Events = []events.Event{end.Events[0]}
	e.Events[0].ID += "N"
	if err := log.Append(t.Context(), events.Seal(e)); err != nil {
		t.Fatal(err)
	}
	return e.Seq
}

// A log entry that was written by a newer version of effectd is not reported as corruption. The
// node reads the log up to that entry and then becomes read-only, and every command tells the user
// what to do next.
func TestNewerLogFormatIsNotReportedAsCorruption(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	dir := newLedgerWithCharges(t, 2)
	effectd(t, "export", "--data", dir, "--out", filepath.Join(dir, "before.jsonl")).want(t, 0)
	anchor := readFile(t, filepath.Join(dir, "anchor", "anchor"))
	appendNewerEntry(t, dir)
	says := func(what, text string) {
		t.Helper()
		if !strings.Contains(text, "newer version") || !strings.Contains(text, clierr.StartNewer) {
			t.Errorf("%s does not print the next step: %s", what, text)
		}
		for _, wrong := range []string{"NOT TRUSTED", "untrusted", "not trustworthy", "damage", "recover", "violation"} {
			if strings.Contains(text, wrong) {
				t.Errorf("%s reports damage (%s): %s", what, wrong, text)
			}
		}
	}
	for _, c := range [][]string{{"verify"}, {"replay"}, {"export", "--out", filepath.Join(t.TempDir(), "log.jsonl")}} {
		r := effectd(t, append(c, "--data", dir)...).want(t, int(exitUnreachable))
		says(c[0], r.out+r.err)
	}
	node := serve(t, dir)
	if !strings.Contains(node.first, `"newer":true`) || !strings.Contains(node.first, `"trusted":false`) {
		t.Error(node.first)
	}
	r := effectd(t, "ledger", "status", "--data", dir).want(t, int(exitUnreachable))
	says("ledger status", r.out+r.err)
	r = effectd(t, "doctor", "--data", dir).want(t, int(exitUnreachable))
	if !strings.Contains(r.out, "newer version") || !strings.Contains(r.out, clierr.StartNewer) || strings.Contains(r.out, "NOT TRUSTED") {
		t.Errorf("doctor: %s", r.out)
	}
	if r = effectd(t, "list", "--data", dir).want(t, 0); !strings.Contains(r.out, "settled") {
		t.Errorf("the earlier effects are not readable: %s", r.out)
	}
	r = effectd(t, "submit", "--data", dir, "-t", "shop", "-o", "charge", "--run-id", "late", "--causal-id", "1", `{"account":"alice","amount":1}`).want(t, int(exitUnreachable))
	says("submit", r.out+r.err)
	if code := node.signalAndWait(t, syscall.SIGTERM); code != 0 {
		t.Errorf("exit code %d", code)
	}
	if now := readFile(t, filepath.Join(dir, "anchor", "anchor")); now != anchor {
		t.Error("a node that could not read the end of the log advanced the anchor")
	}
}

// If a file in the data directory, such as ledger.json, was written by a newer version of effectd,
// it is not reported as corrupt.
func TestNewerFileFormatIsNotReportedAsCorruption(t *testing.T) {
	t.Parallel()
	dir := newLedgerDir(t)
	file := filepath.Join(dir, "ledger.json")
	text := strings.Replace(readFile(t, file), `"v":1`, `"v":9,"place":"x"`, 1)
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, command := range []string{"serve", "verify", "doctor"} {
		r := effectd(t, command, "--data", dir)
		if all := r.out + r.err; r.code == 0 || !strings.Contains(all, "newer version") || strings.Contains(all, "effectd init") {
			t.Errorf("%s: exit code %d: %s", command, r.code, all)
		}
	}
}
