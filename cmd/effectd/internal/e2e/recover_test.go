package e2e

import (
	"bytes"
	"encoding/json/v2"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/effectd/effectd/embedded"
	"github.com/effectd/effectd/embedded/offline"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/testkit"
	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
)

// startMirror starts a NATS server that mirrors the log of the ledger in dir. It returns the flags
// that tell `effectd recover` to use that mirror.
func startMirror(t *testing.T, dir string) []string {
	t.Helper()
	url, key := startExternalServer(t, dir, copyStore(t, dir))
	login, err := nats.NkeyOptionFromSeed(key)
	if err != nil {
		t.Fatal(err)
	}
	nc, err := nats.Connect(url, login, nats.Timeout(waitTimeout))
	if err != nil {
		t.Fatal(err)
	}
	defer nc.Close()
	js, err := jetstream.New(nc, jetstream.WithDefaultTimeout(waitTimeout))
	if err != nil {
		t.Fatal(err)
	}
	log, err := js.Stream(t.Context(), wire.LogStream)
	if err != nil {
		t.Fatal(err)
	}
	mirror, err := js.CreateStream(t.Context(), jetstream.StreamConfig{Name: "COPY", AllowDirect: true, Mirror: &jetstream.StreamSource{Name: wire.LogStream}})
	if err != nil {
		t.Fatal(err)
	}
	for deadline := time.Now().Add(waitTimeout); mirror.CachedInfo().State.LastSeq < log.CachedInfo().State.LastSeq; {
		if _, err := mirror.Info(t.Context()); err != nil || time.Now().After(deadline) {
			t.Fatal("the mirror does not catch up: ", err)
		}
	}
	return []string{"--mirror", url, "--mirror-nkey", key, "--mirror-stream", "COPY"}
}

// copyDataDir copies the data directory of a stopped node.
func copyDataDir(t *testing.T, dir string) string {
	t.Helper()
	to := filepath.Join(t.TempDir(), "data")
	if err := os.CopyFS(to, os.DirFS(dir)); err != nil {
		t.Fatal(err)
	}
	deleteRecordedLocation(t, to)
	return to
}

// checkRecovered checks that a recovered ledger is trusted, does not send an existing effect a
// second time, accepts new effects, and passes `effectd verify`.
func checkRecovered(t *testing.T, dir string, known wire.Effect) {
	t.Helper()
	node := serve(t, dir)
	var ready embedded.Ready
	if err := json.Unmarshal([]byte(node.first), &ready); err != nil || !ready.Trusted {
		t.Fatalf("%s: %v", node.first, err)
	}
	got := decodeJSON[wire.Effect](t, effectd(t, "get", "--json", "--data", dir, string(known.EffectID)).want(t, 0))
	if got.Receipt == nil || *got.Receipt != *known.Receipt || got.Outcome != known.Outcome {
		t.Errorf("%+v, was %+v", got, known)
	}
	again := decodeJSON[wire.Effect](t, effectd(t, "submit", "--json", "--data", dir, "-t", "shop", "-o", "charge", "--run-id", "r", "--causal-id", "0", `{"account":"alice","amount":1}`).want(t, 0))
	if !again.Repeat || again.EffectID != known.EffectID {
		t.Errorf("%+v", again)
	}
	submitCharges(t, dir, "later", 1)
	if code := node.signalAndWait(t, syscall.SIGTERM); code != 0 {
		t.Fatalf("exit code %d\n%s", code, node.errs)
	}
	runVerify(t, 0, "--data", dir)
}

// checkDamaged checks that serve and verify both detect the damage, that reads still work, and that
// the intact entries can be exported.
func checkDamaged(t *testing.T, dir, all string, known wire.Effect) {
	t.Helper()
	r := runVerify(t, 4, "--data", dir)
	left := effectd(t, "export", "--data", dir).want(t, 4)
	if !strings.HasPrefix(all, left.out) || left.out == all {
		t.Errorf("%d lines are left", len(splitIntoLines(left.out)))
	}
	if at := uint64(len(splitIntoLines(left.out))) + 1; r.First == nil || at > 1 && r.First.Position.Seq != at {
		t.Errorf("verify reports %+v, but the first missing entry is %d", r.First, at)
	}
	// Use a copy, because the NATS server may truncate a damaged store.
	looked := copyDataDir(t, dir)
	node := serve(t, looked)
	var ready embedded.Ready
	if err := json.Unmarshal([]byte(node.first), &ready); err != nil || ready.Trusted || ready.Reason == "" {
		t.Fatalf("%s: %v", node.first, err)
	}
	effectd(t, "get", "--data", looked, string(known.EffectID)).want(t, 0)
	effectd(t, "task", "open", "x", "--data", looked).want(t, 4)
	node.signalAndWait(t, syscall.SIGTERM)
}

// Whichever way the store is damaged, it can be recovered from a copy of the log (specification
// sections 16, 18). The default test tier runs only the cases in which that copy is an export file.
func TestRecover(t *testing.T) {
	t.Parallel()
	sound := newLedgerWithCharges(t, 2)
	var known wire.Effect
	{
		node := serve(t, sound)
		list := decodeJSON[wire.List[wire.Effect]](t, effectd(t, "list", "--json", "--data", sound).want(t, 0))
		known = decodeJSON[wire.Effect](t, effectd(t, "get", "--json", "--data", sound, string(list.Items[len(list.Items)-1].EffectID)).want(t, 0))
		node.signalAndWait(t, syscall.SIGTERM)
	}
	export := filepath.Join(t.TempDir(), "log.zst")
	effectd(t, "export", "--data", sound, "--out", export).want(t, 0)
	all := effectd(t, "export", "--data", sound).want(t, 0).out
	last, err := events.Open([]byte(lastLine(all)))
	if err != nil {
		t.Fatal(err)
	}
	sources := map[string][]string{"export": {"--export", export}}
	if tiertest.Pick(false, true, true) {
		sources["nats"] = startMirror(t, sound)
		if findNATSCLI() != "" {
			sources["backup"] = []string{"--backup", createBackup(t, sound)}
		}
	}
	index := func(t *testing.T, dir string) string {
		return filepath.Join(filepath.Dir(logBlockFile(t, dir)), "index.db")
	}
	for name, c := range map[string]struct {
		from   string
		damage func(t *testing.T, dir string) error
	}{
		"a flipped bit at the end": {"export", func(t *testing.T, dir string) error {
			flipBit(t, logBlockFile(t, dir), string(last.Events[0].ID))
			return nil
		}},
		"a flipped bit, no index": {"nats", func(t *testing.T, dir string) error {
			flipBit(t, logBlockFile(t, dir), "policy-changed")
			return os.Remove(index(t, dir))
		}},
		"a torn tail": {"backup", func(t *testing.T, dir string) error {
			return truncateBlockFile(logBlockFile(t, dir), string(last.Events[0].ID))
		}},
		"a missing block":                {"export", func(t *testing.T, dir string) error { return os.Remove(logBlockFile(t, dir)) }},
		"a missing block, missing index": {"backup", func(t *testing.T, dir string) error { return os.RemoveAll(filepath.Dir(logBlockFile(t, dir))) }},
		"no store at all":                {"nats", func(t *testing.T, dir string) error { return os.RemoveAll(filepath.Join(dir, "nats")) }},
	} {
		t.Run(name, func(t *testing.T) {
			if c.from != "export" {
				tiertest.System(t)
			}
			t.Parallel()
			if sources[c.from] == nil {
				t.Skip("the nats command is not installed")
			}
			dir := copyDataDir(t, sound)
			if err := c.damage(t, dir); err != nil {
				t.Fatal(err)
			}
			checkDamaged(t, dir, all, known)
			r := decodeJSON[offline.Recovered](t, effectd(t, append([]string{"recover", "--json", "--data", dir}, sources[c.from]...)...).want(t, 0))
			if r.From != c.from || r.LastGood.Seq != last.Seq || (r.Damaged == "") != (name == "no store at all") || r.Damaged != "" && !exists(r.Damaged) {
				t.Errorf("report = %+v, want a recovery from %q up to entry %d that keeps the damaged store, if any", r, c.from, last.Seq)
			}
			if gone := name == "no store at all"; gone != (len(r.Fresh) > 0) {
				t.Errorf("recreated streams: %v", r.Fresh)
			}
			checkRecovered(t, dir, known)
		})
	}
}

func lastLine(text string) string {
	text = strings.TrimSuffix(text, "\n")
	return text[strings.LastIndex(text, "\n")+1:]
}

// truncateBlockFile truncates the given block file at the first occurrence of text, which cuts off
// a log entry partway through.
func truncateBlockFile(block, text string) error {
	body, err := os.ReadFile(block)
	if err != nil {
		return err
	}
	return os.Truncate(block, int64(bytes.Index(body, []byte(text))))
}

// Recovery fails without changing anything if the copy is not a complete log of this ledger.
// However, if the entries that the copy lacks can still be read from the damaged store, they are
// recovered from there.
func TestRecoverFromIncompleteCopy(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	sound := newLedgerWithCharges(t, 2)
	all := effectd(t, "export", "--data", sound).want(t, 0).out
	lines := splitIntoLines(all)
	broken := copyDataDir(t, sound)
	flipBit(t, logBlockFile(t, broken), "policy-changed")
	torn := copyDataDir(t, sound)
	if err := truncateBlockFile(logBlockFile(t, torn), "policy-changed"); err != nil {
		t.Fatal(err)
	}
	other := effectd(t, "export", "--data", newLedgerDir(t)).want(t, 0).out
	older := strings.Join(lines[:len(lines)-3], "")
	for what, c := range map[string]struct{ text, says string }{
		"shorter":        {older, "the anchor has recorded"},
		"another ledger": {other, "another ledger"},
		"altered":        {strings.Replace(all, `"amount":1`, `"amount":2`, 1), "untrusted"},
		"a part":         {strings.Join(lines[1:], ""), "entry 1: the entry is missing"},
		"cut":            {all[:len(all)-30], "truncated"},
		"nothing":        {"", "no entries"},
	} {
		before := readFile(t, logBlockFile(t, torn))
		effectd(t, "recover", "--data", torn, "--export", writeTempFile(t, "log", c.text)).want(t, 4).wantStderr(t, c.says, "nothing was changed")
		if readFile(t, logBlockFile(t, torn)) != before || exists(filepath.Join(torn, "nats.new")) {
			t.Errorf("%s: the store was changed", what)
		}
	}
	forged, err := events.Open([]byte(lastLine(all)))
	if err != nil {
		t.Fatal(err)
	}
	forged.Prev, forged.Seq = forged.SHA256, forged.Seq+1
	id, last := forged.Events[0].ID, "0"
	if id[25:] == "0" { // make sure that the new ID differs from the old one
		last = "1"
	}
	forged.Events[0].ID = id[:25] + events.EventID(last)
	forged.Events[0].Data = events.NodeStopped{Node: "never-started", Writer: forged.Writer}
	effectd(t, "recover", "--data", torn, "--export", writeTempFile(t, "log", all+string(events.Seal(forged.Entry).Body)+"\n")).want(t, 4).wantStderr(t, fmt.Sprint("entry ", forged.Seq))

	r := decodeJSON[offline.Recovered](t, effectd(t, "recover", "--json", "--data", broken, "--export", writeTempFile(t, "log", older)).want(t, 0))
	if r.Own != 3 || r.LastGood.Seq != uint64(len(lines)) {
		t.Errorf("report = %+v, want 3 own entries and a log up to entry %d", r, len(lines))
	}
	runVerify(t, 0, "--data", broken)

	node := serve(t, torn)
	effectd(t, "recover", "--data", torn, "--export", writeTempFile(t, "log", all)).want(t, 0).wantStdout(t, "restarts automatically")
	node.signalAndWait(t, syscall.SIGTERM)
}

// If `effectd recover` is killed at any point, it can safely be run again.
func TestRecoverRestartsAfterKill(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	dir := newLedgerWithCharges(t, 2)
	export := filepath.Join(t.TempDir(), "log")
	effectd(t, "export", "--data", dir, "--out", export).want(t, 0)
	if err := truncateBlockFile(logBlockFile(t, dir), "policy-changed"); err != nil {
		t.Fatal(err)
	}
	damaged := readFile(t, logBlockFile(t, dir))
	for after := 5 * time.Millisecond; after < 400*time.Millisecond; after *= 2 {
		cmd := exec.Command(testkit.Effectd(t), "recover", "--data", dir, "--export", export)
		if err := cmd.Start(); err != nil {
			t.Fatal(err)
		}
		timer := time.AfterFunc(after, func() { _ = cmd.Process.Kill() })
		err := cmd.Wait()
		timer.Stop()
		t.Logf("killed after %s: %v", after, err)
	}
	effectd(t, "recover", "--data", dir, "--export", export).want(t, 0)
	runVerify(t, 0, "--data", dir)
	found := false
	blocks, err := filepath.Glob(filepath.Join(dir, "nats.damaged-*", "jetstream", "*", "streams", "EFFECTS", "msgs", "*.blk"))
	for _, block := range blocks {
		found = found || readFile(t, block) == damaged
	}
	if err != nil || !found {
		t.Errorf("the damaged store is not among %v: %v", blocks, err)
	}
}

// createLedgerOnExternalServer creates a ledger on an external server. It returns the data
// directory, the server's URL and the ledger's seed file.
func createLedgerOnExternalServer(t *testing.T) (dir, url, own string) {
	t.Helper()
	dir = filepath.Join(t.TempDir(), "data")
	// This first `init` fails, but it generates the keys that the server's configuration needs.
	effectd(t, "init", "--data", dir, "--nats", "nats://127.0.0.1:1").want(t, 1)
	if err := os.WriteFile(filepath.Join(dir, "effectd.yaml"), []byte(singleReplicaConfig), 0o600); err != nil {
		t.Fatal(err)
	}
	url, _ = startExternalServer(t, dir, t.TempDir())
	effectd(t, "init", "--data", dir, "--nats", url).want(t, 0)
	return dir, url, filepath.Join(dir, "keys", "ledger.nk")
}

// A log that has been restored on another server is treated as a different store. The node does not
// trust the restored log until `effectd recover` has been run, and then only if the log contains
// every entry up to the position recorded in the anchor.
func TestRecoverRestoredStream(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	requireNATSServer(t)
	requireNATSCLI(t)
	dir, url, own := createLedgerOnExternalServer(t)
	on := func(url string) []string {
		return []string{"--data", dir, "--nats", url, "--nkey", filepath.Join(dir, "keys", "ledger.nk")}
	}
	setUpChargeService(t, dir)
	backup := func() string {
		to := filepath.Join(t.TempDir(), "backup")
		runNATSCLI(t, url, own, "--inbox-prefix", "_INBOX._.ledger", "backup", "stream", "--no-progress", "EFFECTS", to)
		return to
	}
	early := backup()
	node := serve(t, dir, on(url)[2:]...)
	effectd(t, "task", "open", "shop", "-b", "usd_cents=1000", "--holder", "main/producer", "--data", dir).want(t, 0)
	submitCharges(t, dir, "r", 1)
	known := decodeJSON[wire.List[wire.Effect]](t, effectd(t, "list", "--json", "--data", dir).want(t, 0)).Items[0]
	node.signalAndWait(t, syscall.SIGTERM)
	for _, c := range []struct {
		backup string
		code   int
	}{{early, 4}, {backup(), 0}} {
		restored, _ := startExternalServer(t, dir, t.TempDir())
		runNATSCLI(t, restored, own, "--inbox-prefix", "_INBOX._.ledger", "backup", "restore", "stream", "--no-progress", c.backup)
		node := serve(t, dir, on(restored)[2:]...)
		if !strings.Contains(node.first, `"trusted":false`) {
			t.Errorf("trusted before it is recovered: %s", node.first)
		}
		node.signalAndWait(t, syscall.SIGTERM)
		effectd(t, append([]string{"recover"}, on(restored)...)...).want(t, c.code)
		if c.code != 0 {
			continue
		}
		// Recover a second time, as another node would.
		effectd(t, append([]string{"recover"}, on(restored)...)...).want(t, 0)
		node = serve(t, dir, on(restored)[2:]...)
		again := decodeJSON[wire.Effect](t, effectd(t, "submit", "--json", "--data", dir, "-t", "shop", "-o", "charge", "--run-id", "r", "--causal-id", "0", `{"account":"alice","amount":1}`).want(t, 0))
		if !again.Repeat || again.EffectID != known.EffectID {
			t.Errorf("effect = %+v, want a repeat of %s", again, known.EffectID)
		}
		submitCharges(t, dir, "later", 1)
		effectd(t, "verify", "--data", dir).want(t, 0)
		node.signalAndWait(t, syscall.SIGTERM)
	}
}

// fork lets a restored clone take the backup, and returns that clone. After they have parted, `work` is
// called with the directory of the original and then of the clone, while its node runs.
func (l *harmedLedger) fork(work func(dir string)) *harmedLedger {
	clone := *l
	clone.dir = l.TempDir()
	l.must(os.Mkdir(filepath.Join(clone.dir, "keys"), 0o700))
	for path, text := range readFilesBelow(l.T, filepath.Join(l.dir, "keys")) {
		writeFileInDir(l.T, clone.dir, "keys/"+filepath.Base(path), text)
	}
	writeFileInDir(l.T, clone.dir, "effectd.yaml", readFile(l.T, filepath.Join(l.dir, "effectd.yaml")))
	l.before("recover", "--data", clone.dir, "--from", l.backup, "--accept-loss")
	supplyChargeSecret(l.T, clone.dir)
	node := l.serveBefore()
	work(l.dir)
	l.stopAfterBackup(node)
	l.before("ledger", "confirm-place", "--data", clone.dir)
	stopNode(l.T, clone.serveBefore())
	l.before("ledger", "confirm-place", "--data", clone.dir, "--take-backup")
	node = clone.serveBefore()
	work(clone.dir)
	clone.stopAfterBackup(node)
	return &clone
}

func wantAlreadySent(t *testing.T, dir, step string) {
	t.Helper()
	effectd(t, "submit", "--data", dir, "-t", "shop", "-o", "charge", "--run-id", "r", "--causal-id", step, "--json", `{"account":"alice","amount":1}`).
		wantStdout(t, `"from_gap":`, `"state":"unknown"`)
}

func TestRetiredCopyHandsOverItsSends(t *testing.T) {
	tiertest.System(t)
	l := newHarmedLedger(t, ledgerState{}, "")
	clone := l.fork(func(dir string) { submitPayment(t, dir, filepath.Base(dir)) })
	effectd(t, "recover", "--data", l.dir, "--export", l.backup, "--accept-loss").want(t, 1).wantStderr(t, "nothing was changed", "--fork keep")
	for _, choice := range []string{"keep", "retire"} {
		effectd(t, "recover", "--data", clone.dir, "--fork", choice).want(t, 1).wantStderr(t, "has not forked")
	}
	l.runPrinted(regexp.MustCompile(`effectd recover .*?--fork retire`).FindString(l.askDoctor().Reason))
	effectd(t, serveArgs(l.dir, nil)...).want(t, 1).wantStderr(t, "the copy that writes to the backup")
	for _, flag := range []string{"--fork=keep", "--accept-loss"} {
		effectd(t, "recover", "--data", l.dir, flag).want(t, 1).wantStderr(t, "was moved to")
	}
	if got := effectd(t, "verify", "--data", l.dir).wantStdout(t, "was moved to").out; strings.Contains(got, "effectd recover") {
		t.Errorf("verify printed %s, want no advice to recover", got)
	}
	out := effectd(t, "recover", "--data", l.dir, "--fork", "retire").want(t, 0).wantStdout(t, "1 send").out
	serve(t, clone.dir)
	l.runPrinted(regexp.MustCompile(`effectd ledger confirm-place .*`).FindString(out) + " --data " + clone.dir)
	wantAlreadySent(t, clone.dir, filepath.Base(l.dir))
	submitPayment(t, clone.dir, "next")
}

// A log in format 4 cannot record keys until it has been upgraded.
func TestForkInFormat4IsKept(t *testing.T) {
	tiertest.Soak(t)
	l := newHarmedLedger(t, ledgerState{}, release4.build(t))
	clone := l.fork(func(dir string) { l.before(paymentArgs(dir, filepath.Base(dir))...) })
	serve(t, l.dir)
	l.runPrinted(awaitCause(t, l.dir, wire.CauseFork).Remedy)
	l.runPrinted(awaitCause(t, l.dir, wire.CauseGap).Remedy)
	wantAlreadySent(t, l.dir, filepath.Base(clone.dir))
	submitPayment(t, l.dir, "next")
	effectd(t, "verify", "--data", l.dir).want(t, 0)
}
