package main

import (
	"bytes"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/go-json-experiment/json"
	"github.com/nats-io/nats.go"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/tiertest"
	"github.com/effectd/effectd/events/wire"
)

// newLedgerWithMovedArchive returns a stopped ledger whose archive has two segments and is not at
// the path that the log records, as for an auditor on another machine. It also returns that path,
// and an export of the log.
func newLedgerWithMovedArchive(t *testing.T) (dir, recorded, export string) {
	t.Helper()
	dir = newLedgerDir(t)
	do := func(args ...string) cmdResult {
		t.Helper()
		return effectd(t, append(args, "--data", dir)...).want(t, 0)
	}
	recorded = addArchive(t, dir, "30d")
	do("archive", "enable")
	node := serve(t, dir)
	for _, task := range []string{"first", "second"} {
		do("task", "open", task, "-b", "usd_cents=1000", "--holder", "main/producer")
		do("archive", "run", "--keep", "0s")
	}
	export = do("export").out
	stopNode(t, node)
	if err := os.Rename(recorded, recorded+"-moved"); err != nil {
		t.Fatal(err)
	}
	editFile(t, filepath.Join(dir, "effectd.yaml"), func(text string) string { return strings.Replace(text, recorded, recorded+"-moved", 1) })
	return dir, recorded, export
}

func TestAuditorNeedsOnlyURLAndKeyForArchivedLedger(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	dir, recorded, export := newLedgerWithMovedArchive(t)
	url := parseReadyLine(t, serve(t, dir)).NATSURL
	key := writeTempFile(t, "auditor.nk", readFile(t, filepath.Join(dir, "keys", "auditor.nk")))
	audit := func(args ...string) cmdResult {
		t.Helper()
		return effectd(t, append(args, "--nats", url, "--nkey", key)...)
	}
	audit("verify").want(t, 0).wantStdout(t, "Every rule holds.")
	audit("replay").want(t, 0).wantStdout(t, "first", "second")
	audit("watch", "--from", "1", "--type", "task-opened", "--count", "2").want(t, 0).wantStdout(t, "first", "second")
	if got := audit("export").want(t, 0).out; !strings.HasPrefix(got, export) {
		t.Errorf("the export is\n%s\nwant it to begin with\n%s", got, export)
	}
	audit("verify", "--archive-dir", t.TempDir()).want(t, 0).wantStderr(t, "through the ledger")

	// A copy that the auditor names is never passed over if it has been altered.
	if err := os.CopyFS(recorded, os.DirFS(recorded+"-moved")); err != nil {
		t.Fatal(err)
	}
	segments, _ := filepath.Glob(filepath.Join(recorded, "*.zst"))
	editFile(t, segments[0], func(text string) string { return text + "x" })
	audit("verify", "--archive-dir", recorded).want(t, 1).wantStderr(t, segments[0], "altered")
	audit("verify").want(t, 0).wantStderr(t, segments[0], "through the ledger")

	for _, archive := range []string{recorded, recorded + "-moved"} {
		if err := os.RemoveAll(archive); err != nil {
			t.Fatal(err)
		}
	}
	audit("verify").want(t, 4).wantStderr(t, "through the ledger also failed", recorded+"-moved")
}

// No command accepts archived entries that do not lead to the stream, whatever a node replies.
func TestAuditorDetectsForgedLogRead(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	dir, _, export := newLedgerWithMovedArchive(t)
	url, keeper := startExternalServer(t, dir, copyStore(t, dir))
	audit := func(args ...string) cmdResult {
		t.Helper()
		return effectd(t, append(args, "--nats", url, "--nkey", filepath.Join(dir, "keys", "auditor.nk"))...)
	}
	audit("verify").want(t, 4).wantStderr(t, "no node serves log.read")

	auth, err := nats.NkeyOptionFromSeed(keeper)
	if err != nil {
		t.Fatal(err)
	}
	conn, err := nats.Connect(url, auth, nats.Timeout(waitTimeout))
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	var served atomic.Pointer[[]events.Raw]
	var requests atomic.Int64
	_, err = conn.Subscribe(wire.APIPattern(wire.LogRead), func(m *nats.Msg) {
		if requests.Add(1)%2 == 0 { // a node that lacks the archive
			body, _ := json.Marshal(wire.ErrorReply{Error: wire.NewError(wire.LedgerUnavailable, "no archive")})
			m.RespondMsg(&nats.Msg{Data: body, Header: nats.Header{wire.HeaderErrorCode: {"503"}}})
			return
		}
		r, _ := wire.Decode[wire.LogReadRequest](m.Data)
		all := *served.Load()
		body, _ := json.Marshal(wire.LogPage{Items: all[min(int(r.From-1), len(all)):min(int(r.From), len(all))]})
		m.Respond(body)
	})
	if err != nil || conn.FlushTimeout(waitTimeout) != nil {
		t.Fatalf("subscribing: %v", err)
	}
	var honest, altered, rechained []events.Raw
	prev := events.ZeroDigest
	for line := range strings.Lines(export) {
		body := []byte(strings.TrimSuffix(line, "\n"))
		changed := bytes.ReplaceAll(body, []byte(`"usd_cents":1000`), []byte(`"usd_cents":9000`))
		if !bytes.Contains(body, []byte(`"first"`)) {
			changed = body
		}
		e, err := events.Open(changed)
		if err != nil {
			t.Fatal(err)
		}
		linked := bytes.Replace(changed, []byte(e.Prev), []byte(prev), 1)
		honest, altered, rechained, prev = append(honest, body), append(altered, changed), append(rechained, linked), events.DigestBytes(linked)
	}
	served.Store(&honest)
	audit("verify").want(t, 0)
	for name, entries := range map[string][]events.Raw{"altered": altered, "rechained": rechained, "truncated": honest[:2], "empty": nil,
		"gap": slices.Delete(slices.Clone(honest), 1, 2)} {
		served.Store(&entries)
		for _, command := range [][]string{{"verify"}, {"replay"}, {"export"}, {"watch", "--from", "1", "--type", "archived", "--count", "2"}} {
			if r := audit(command...); r.code != 4 {
				t.Errorf("%s of a log that is %s: exit code %d, want 4\n%s", command[0], name, r.code, r.out)
			}
		}
	}
}

func TestAuditorIsToldToRegenerateOldServerConfiguration(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	dir, recorded, _ := newLedgerWithMovedArchive(t)
	config := effectd(t, "nats-config", "--data", dir, "--store", copyStore(t, dir)).want(t, 0).out
	server, url := startNATS(t, strings.ReplaceAll(config, ".log.read", ".none"))
	defer server.signalAndWait(t, syscall.SIGTERM)
	verify := []string{"verify", "--nats", url, "--nkey", filepath.Join(dir, "keys", "auditor.nk")}
	effectd(t, verify...).want(t, 4).wantStderr(t, recorded, "effectd nats-config")
	effectd(t, append(verify, "--archive-dir", recorded+"-moved")...).want(t, 0)
}
