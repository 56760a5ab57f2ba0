package e2e

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/effectd/effectd/cmd/effectd/internal/owner"
	"github.com/effectd/effectd/embedded/offline"
	"github.com/effectd/effectd/embedded/payments"
	"github.com/effectd/effectd/events/testkit"
	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
)

// addArchive configures an archive in a ledger's settings, and returns the archive directory.
func addArchive(t *testing.T, dir, keep string) string {
	t.Helper()
	segments := filepath.Join(t.TempDir(), "archive")
	editFile(t, filepath.Join(dir, "effectd.yaml"), func(text string) string { return text + "\narchive: {dir: " + segments + ", keep: " + keep + "}\n" })
	return segments
}

// Ledgers from versions 0.1.0 and 0.2.0 can be migrated and archived, and every command that reads
// the log can read both archived and live entries.
func TestLedgersInOlderFormatsCanBeArchived(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	for _, fixture := range []string{"format1.tgz", "format2.tgz"} {
		t.Run(fixture, func(t *testing.T) {
			if fixture == "format1.tgz" {
				tiertest.System(t)
			}
			t.Parallel()
			dir := unpackFixture(t, fixture)
			data := filepath.Join(dir, "ledger")
			do := func(args ...string) cmdResult { t.Helper(); return effectd(t, append(args, "--data", data)...) }
			keys := decodeJSON[owner.PublicKeys](t, do("keys", "--json").want(t, 0))
			key := append(keys.Former, strings.TrimSpace(do("keys", "--ledger").want(t, 0).out))[0]
			do("archive", "enable").want(t, 1).wantStderr(t, "archive: {dir")
			segments := addArchive(t, data, "36500d")
			do("archive", "status").want(t, 1).wantStdout(t, "effectd archive enable")
			m := decodeJSON[offline.Migration](t, do("archive", "enable", "--json").want(t, 0))
			if m.Repeat || m.OldFingerprint == m.NewFingerprint || exists(filepath.Join(data, "nats.new")) || m.Former != "" {
				t.Fatalf("%+v", m)
			}

			node := serve(t, data)
			do("archive", "enable").want(t, 1).wantStderr(t, "stop all of the ledger's nodes")
			do("archive", "run", "--keep", "soon").want(t, 2)
			do("archive", "run").want(t, 0).wantStdout(t, "nothing")
			s := decodeJSON[wire.Archive](t, do("archive", "run", "--keep", "0s", "--json").want(t, 0))
			if s.Removed == 0 || s.Removed != s.Archived || s.FirstSeq != s.Archived+1 {
				t.Fatalf("%+v", s)
			}
			repeat := func() wire.Effect {
				x := decodeJSON[wire.Effect](t, do("submit", "--json", "-t", "office", "-o", "charge", "--run-id", "monday", "--causal-id", "paid",
					`{"account":"acct-1","amount":700}`).want(t, 0))
				if !x.Repeat || x.Receipt.StoreFingerprint != m.OldFingerprint {
					t.Fatalf("%+v", x)
				}
				return x
			}
			id := string(repeat().EffectID)
			do("history", id).want(t, 0).wantStdout(t, "prepared", "settled")
			for _, proof := range []string{filepath.Join(dir, "passport.json"),
				writeTempFile(t, "receipt", do("receipt", id, "--json").want(t, 0).out), writeTempFile(t, "passport", do("export", "--effect", id).want(t, 0).out)} {
				effectd(t, "verify", "--passport", proof, "--key", key).want(t, 0)
			}
			do("verify", "--head", "latest").want(t, 0)
			do("replay", "--until", "5").want(t, 0)
			do("watch", "--from", "1", "--count", "1").want(t, 0).wantStdout(t, "ledger-opened")
			do("policy", "show").want(t, 0)
			effectd(t, "verify", "--archive", segments, "--key", key).want(t, 0).wantStdout(t, fmt.Sprint(s.Archived, " entries"), "Every rule holds.")
			stopNode(t, node)

			export := filepath.Join(dir, "whole.jsonl")
			do("export", "--out", export).want(t, 0)
			do("rebuild").want(t, 0)
			if err := os.RemoveAll(filepath.Join(data, "nats")); err != nil {
				t.Fatal(err)
			}
			do("recover", "--export", export).want(t, 0)
			node = serve(t, data)
			repeat()
			stopNode(t, node)

			files, _ := filepath.Glob(filepath.Join(segments, "*.zst"))
			if err := os.Remove(files[0]); err != nil {
				t.Fatal(err)
			}
			effectd(t, "verify", "--archive", segments, "--key", key).want(t, 1).wantStderr(t, files[0])
			do("archive", "status").want(t, 1).wantStdout(t, filepath.Base(files[0]))
			for _, command := range []string{"verify", "rebuild", "replay", "export"} {
				do(command).want(t, 4).wantStderr(t, files[0], "capacity.md")
			}
			if do("export", "--out", export+".new").want(t, 4); exists(export + ".new") {
				t.Error("a failed export has left a file")
			}
			if err := os.WriteFile(files[0], []byte("altered"), 0o600); err != nil {
				t.Fatal(err)
			}
			do("verify").want(t, 1).wantStderr(t, files[0], "altered")
		})
	}
}

// If the archive is unreadable, the commands that look up registered operation versions mention the
// archive's path in their output.
func TestVersionLookupReportsMissingArchive(t *testing.T) {
	t.Parallel()
	dir := newLedgerDir(t)
	service := setUpChargeService(t, dir)
	do := func(args ...string) cmdResult { t.Helper(); return effectd(t, append(args, "--data", dir)...) }
	segments := addArchive(t, dir, "30d")
	do("archive", "enable").want(t, 0)
	node := serve(t, dir)
	do("archive", "run", "--keep", "0s").want(t, 0)
	stopNode(t, node)
	if err := os.RemoveAll(segments); err != nil {
		t.Fatal(err)
	}
	second := strings.Replace(payments.Contract(service.URL), "version: 1", "version: 2", 1) + `unique: {key: "${payload.account}"}`
	writeFileInDir(t, dir, "operations/charge.yaml", second)
	effectd(t, "operation", "check", filepath.Join(dir, "operations/charge.yaml")).want(t, 0).wantStderr(t, "could not compare business keys", segments)
	do("doctor").wantStdout(t, "could not compare business keys")
	do("policy", "check").want(t, 0) // the archive is not needed if all files are valid
	writeFileInDir(t, dir, "operations/broken.yaml", "name: broken\n")
	do("policy", "check").wantStderr(t, "broken.yaml", "already registered", segments)
}

// No data is lost or duplicated if the node is killed with SIGKILL during migration or archiving
// (invariants M11 and M13).
func TestArchiveSurvivesKill(t *testing.T) {
	tiertest.Soak(t)
	test := func(t *testing.T, dir string, flags ...string) {
		service := setUpChargeService(t, dir)
		do := func(args ...string) cmdResult { t.Helper(); return effectd(t, append(args, "--data", dir)...) }
		charge := func(n int) {
			eventually(t, "the effect settles", func() bool {
				return do("submit", "-t", "shop", "-o", "charge", "--run-id", "r", "--causal-id", fmt.Sprint(n), "--wait", "terminal", `{"account":"alice","amount":1}`).code == 0
			})
		}
		node := serve(t, dir, flags...)
		do("task", "open", "shop", "-b", "usd_cents=1000", "--holder", "main/producer").want(t, 0)
		charge(0)
		stopNode(t, node)
		segments := addArchive(t, dir, "30d")
		enable := append([]string{"archive", "enable", "--data", dir}, flags...)
		for after, err := 10*time.Millisecond, os.ErrInvalid; err != nil && after < time.Minute; after += after / 8 {
			cmd := exec.Command(testkit.Effectd(t), enable...)
			if err := cmd.Start(); err != nil {
				t.Fatal(err)
			}
			timer := time.AfterFunc(after, func() { _ = cmd.Process.Kill() })
			err = cmd.Wait()
			timer.Stop()
		}
		effectd(t, enable...).want(t, 0)
		const kills = 12
		for n := 1; n <= kills; n++ {
			node := serveInChildProcess(t, dir, flags...)
			charge(n)
			run := invocation{}.startInBackground(t, strings.NewReader(""), discardWriteCloser{}, "archive", "run", "--keep", "0s", "--data", dir)
			// vary the point at which the node is killed
			time.Sleep(time.Duration(n*n) * time.Millisecond)
			node.signalAndWait(t, syscall.SIGKILL)
			run.signalAndWait(t, syscall.SIGINT)
		}
		serve(t, dir, flags...)
		for n := range kills + 1 {
			charge(n)
		}
		do("archive", "run", "--keep", "0s").want(t, 0)
		do("verify").want(t, 0)
		do("verify", "--archive", segments).want(t, 0)
		if n, again := service.Charges(); n != kills+1 || again != 0 {
			t.Errorf("%d charges, %d sent again", n, again)
		}
	}
	t.Run("embedded", func(t *testing.T) { test(t, newLedgerDir(t)) })
	t.Run("cluster", func(t *testing.T) {
		c := startRunbookCluster(t, "")
		editFile(t, filepath.Join(c.data, "effectd.yaml"), func(text string) string { return strings.Replace(text, longFailoverTimeoutConfig, "", 1) })
		test(t, c.data, c.flags()...)
	})
}

type discardWriteCloser struct{}

func (discardWriteCloser) Write(p []byte) (int, error) { return len(p), nil }
func (discardWriteCloser) Close() error                { return nil }

func TestForgettingTheArchiveChecksTheBackup(t *testing.T) {
	t.Parallel()
	l := startBackedUpLedger(t, "")
	effectd(t, "archive", "run", "--keep", "0s", "--data", l.dir).want(t, 0)
	stopNode(t, l.node)
	if err := os.RemoveAll(l.archive); err != nil {
		t.Fatal(err)
	}
	forget := func() cmdResult { return effectd(t, "ledger", "forget-mark", "archive", "--data", l.dir).want(t, 0) }
	forget().wantStdout(t, "has entries 1 to", "their only copy")
	lines := strings.SplitAfter(readFile(t, filepath.Join(l.backup, "log.jsonl")), "\n")
	for lost := range 2 {
		writeFileInDir(t, l.backup, "log.jsonl", strings.Join(slices.Concat(lines[:lost], lines[lost+1:]), ""))
		forget().wantStdout(t, "Warning: the backup in "+l.backup, "cannot be restored")
	}
}

func TestLostOlderSegmentStopsArchivingUntilGivenUp(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	l := startBackedUpLedger(t, "")
	do := func(args ...string) cmdResult { return effectd(t, append(args, "--data", l.dir)...) }
	archiveStep := func(step string) cmdResult {
		submitPayment(t, l.dir, step)
		return do("archive", "run", "--keep", "0s")
	}
	loseSegment := func(index int) {
		files, _ := filepath.Glob(filepath.Join(l.archive, "*.zst"))
		if err := os.Remove(files[index]); err != nil {
			t.Fatal(err)
		}
	}
	archiveStep("first").want(t, 0)
	archiveStep("second").want(t, 0)
	loseSegment(0)
	do("doctor").want(t, 1).wantStdout(t, "is missing")
	archiveStep("third").wantStderr(t, "is missing", "forget-mark archive")
	do("ledger", "status").wantStdout(t, "is missing")

	do("ledger", "forget-mark", "archive").want(t, 0)
	archiveStep("fourth").want(t, 0)
	do("doctor").want(t, 0)
	do("archive", "status").wantStdout(t, "given up")
	do("verify").wantStderr(t, "given up")

	loseSegment(1)
	archiveStep("fifth").wantStderr(t, "is missing")
	do("ledger", "forget-mark", "backup").want(t, 0).wantStdout(t, "given up too")
}
