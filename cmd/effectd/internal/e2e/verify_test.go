package e2e

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/effectd/effectd/aggregate/audit"
	"github.com/effectd/effectd/cmd/effectd/internal/auditor"
	"github.com/effectd/effectd/cmd/effectd/internal/logsource"
	"github.com/effectd/effectd/cmd/effectd/internal/owner"
	"github.com/effectd/effectd/cmd/effectd/internal/verify"
	"github.com/effectd/effectd/events/checkpoint"
	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
	"github.com/effectd/effectd/projector/anchor"
)

// `verify` skips previously verified entries, whether it reads from a ledger or from a file. If it
// detects a different or damaged log, the saved state is left unchanged.
func TestVerifyResumesFromSavedState(t *testing.T) {
	t.Parallel()
	dir, kept := newLedgerWithCharges(t, 2), filepath.Join(t.TempDir(), "verified")
	all := splitIntoLines(effectd(t, "export", "--data", dir).want(t, 0).out)
	n := uint64(len(all))
	file := func(lines ...string) string { return writeTempFile(t, "log.jsonl", strings.Join(lines, "")) }

	if r := runVerify(t, 0, "--verified", kept, "--export", file(all[:4]...)); r.Before != 0 || r.Entries != 4 {
		t.Errorf("first run: %+v", r)
	}
	if r := runVerify(t, 0, "--verified", kept, "--data", dir, "--head", "latest"); r.Before != 4 || r.Entries != int64(n) {
		t.Errorf("second run: %+v", r)
	}
	for _, source := range [][]string{{"--data", dir}, {"--data", dir, "--head", "latest"}, {"--export", file(all...)}, {"--export", file(all[3:]...)}} {
		if r := runVerify(t, 0, append(source, "--verified", kept)...); r.Before != n || r.Entries != int64(n) {
			t.Errorf("%s, nothing new: %+v", source, r)
		}
	}

	past := slices.Clone(all)
	past[2] = strings.Replace(past[2], `"writer":"`, `"writer":"x`, 1)
	if r := runVerify(t, 1, "--verified", kept, "--export", file(past...)); r.First == nil || r.First.Code != audit.ChainBroken || r.First.Position.Seq != 4 {
		t.Errorf("altered earlier entry: %+v", r.First)
	}
	past[2] = "{}\n"
	if r := runVerify(t, 1, "--verified", kept, "--export", file(past...)); r.First == nil || r.First.Position.Seq != 3 || r.Entries != int64(n) {
		t.Errorf("damaged earlier entry: %+v, %d entries", r.First, r.Entries)
	}
	if r := runVerify(t, 0, "--verified", filepath.Join(t.TempDir(), "none"), "--export", file(all[3:]...)); r.Begins != 4 {
		t.Errorf("partial log without saved state: %+v", r)
	}
	checkOtherVersionStartsOver(t, kept, all)

	other := slices.Clone(all)
	other[n-1] = strings.Replace(other[n-1], `"actor":"`, `"actor":"x`, 1)
	for what, c := range map[string]struct {
		lines []string
		code  audit.Code
	}{
		"shorter":               {all[:n-1], audit.SequenceGap},
		"altered last entry":    {other, audit.ChainBroken},
		"altered earlier entry": {append(slices.Clone(all[:2]), "{}\n"), ""},
	} {
		r := runVerify(t, 1, "--verified", kept, "--export", file(c.lines...))
		if r.First == nil || c.code != "" && r.First.Code != c.code {
			t.Errorf("%s: %+v", what, r.First)
		}
	}
	if files, err := os.ReadDir(kept); err != nil || len(files) != 2 {
		t.Errorf("%v, %v", files, err)
	}
	effectd(t, "verify", "--data", dir, "--verified", kept).want(t, 0).wantStdout(t, "verified in an earlier run")
}

// checkOtherVersionStartsOver checks that a different version of effectd verifies the log from the
// beginning instead of resuming. That version must still fail if the log is missing the last entry
// that was verified earlier.
func checkOtherVersionStartsOver(t *testing.T, kept string, all []string) {
	t.Helper()
	for _, lost := range []int{0, 1} {
		dir := t.TempDir()
		if err := os.CopyFS(dir, os.DirFS(kept)); err != nil {
			t.Fatal(err)
		}
		resume, err := verify.OpenResumeDir(dir, "another version")
		if err != nil {
			t.Fatal(err)
		}
		entries, err := logsource.Source{Export: writeTempFile(t, "log.jsonl", strings.Join(all[:len(all)-lost], ""))}.Open(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		r, err := verify.Log(t.Context(), entries, verify.Options{Resume: resume})
		if err != nil || r.Before != 0 || (r.First != nil) != (lost > 0) || lost > 0 && r.First.Code != audit.SequenceGap {
			t.Errorf("%d entries lost: %+v, %v", lost, r.First, err)
		}
		entries.Close()
		resume.Close()
	}
}

// `verify` refuses a --verified directory that contains unrelated files, and leaves the directory
// unchanged.
func TestVerifyRefusesDirWithUnrelatedFiles(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	mine := filepath.Join(dir, "next", "mine")
	if err := errors.Join(os.Mkdir(filepath.Dir(mine), 0o700), os.WriteFile(mine, nil, 0o600)); err != nil {
		t.Fatal(err)
	}
	effectd(t, "verify", "--verified", dir, "--export", writeTempFile(t, "log.jsonl", "{}\n")).want(t, 2).wantStderr(t, "specify a new or empty directory")
	if _, err := os.Stat(mine); err != nil {
		t.Error(err)
	}
	effectd(t, "verify", "--verified", mine, "--export", writeTempFile(t, "log.jsonl", "{}\n")).want(t, 1).wantStderr(t, "--verified: ").wantStderr(t, "specify a directory")
}

// With --from-head, each run of `verify` checks only the entries that were added since the previous
// run, but still verifies the log against the signed head.
func TestVerifyFromHeadChecksOnlyNewEntries(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	headOf := func(dir string) string {
		t.Helper()
		note, err := anchor.LoadHead(vfs.Default, filepath.Join(dir, "anchor"))
		if err != nil || note == "" {
			t.Fatalf("%q, %v", note, err)
		}
		return writeTempFile(t, "head", note)
	}
	dir, stranger := newLedgerWithCharges(t, 1), newLedgerWithCharges(t, 0)
	cache := t.TempDir()
	effectd := invocation{env: map[string]string{"XDG_CACHE_HOME": cache}}.run
	verified := func(t *testing.T, code int, args ...string) audit.Report {
		t.Helper()
		return decodeJSON[audit.Report](t, effectd(t, append([]string{"verify", "--json"}, args...)...).want(t, code))
	}
	head := headOf(dir)
	first := verified(t, 0, "--data", dir, "--from-head", head)
	earlier := filepath.Join(t.TempDir(), "earlier")
	if out, err := exec.Command("cp", "-a", dir, earlier).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	node := serve(t, dir)
	submitCharges(t, dir, "more", 1)
	node.signalAndWait(t, syscall.SIGTERM)
	// A run that fails must not save its progress.
	verified(t, 4, "--data", dir, "--from-head", head, "--anchor", filepath.Join(stranger, "anchor"))
	second := verified(t, 0, "--data", dir, "--from-head", head)
	third := verified(t, 0, "--data", dir, "--from-head", "latest")
	if first.Before != 0 || second.Before != uint64(first.Entries) || second.Entries <= first.Entries || third.Before != uint64(second.Entries) {
		t.Errorf("verified before: %d of %d, %d of %d, %d of %d", first.Before, first.Entries, second.Before, second.Entries, third.Before, third.Entries)
	}

	effectd(t, "verify", "--data", earlier, "--from-head", head).want(t, 1).wantStderr(t, "use --head FILE").wantStdout(t, fmt.Sprint("now ends at entry ", first.Entries))

	kept, err := filepath.Glob(filepath.Join(cache, "effectd", "*"))
	if err != nil || len(kept) != 1 {
		t.Fatal(kept, err)
	}
	all := splitIntoLines(effectd(t, "export", "--data", dir).want(t, 0).out)
	shorter, last := strings.Join(all[:len(all)-1], ""), all[len(all)-1]
	own := strings.TrimSpace(effectd(t, "keys", "--ledger", "--data", dir).want(t, 0).out)
	for what, log := range map[string]string{"a shorter log": shorter, "another log": shorter + strings.Replace(last, `"actor":"`, `"actor":"x`, 1)} {
		r := verified(t, 1, "--export", writeTempFile(t, "log.jsonl", log), "--from-head", head, "--key", own)
		if i := slices.IndexFunc(r.Rules, func(r audit.Rule) bool { return strings.Contains(r.Name, "signed head") }); r.Rules[i].Checked != 0 {
			t.Errorf("%s was checked against the saved state of the original: %+v", what, r.Rules[i])
		}
	}

	key := strings.TrimSpace(effectd(t, "keys", "--ledger", "--data", stranger).want(t, 0).out)
	r := verified(t, 1, "--data", dir, "--from-head", headOf(stranger), "--key", key, "--verified", kept[0])
	if r.Before != third.Before || r.First == nil || r.First.Code != audit.HeadMismatch {
		t.Errorf("the head of another log: %+v, %d verified before", r.First, r.Before)
	}
	effectd(t, "verify", "--data", dir, "--from-head", head, "--key", key).want(t, 1).wantStderr(t, "--from-head: ")
	effectd(t, "verify", "--data", dir, "--from-head", head, "--head", "latest").want(t, 2).wantStderr(t, "use only one")
	effectd(t, "verify", "--passport", head, "--from-head", head).want(t, 2).wantStderr(t, "apply only to a log")
	// Make the cache unavailable by pointing `XDG_CACHE_HOME` at a regular file.
	effectd = invocation{env: map[string]string{"XDG_CACHE_HOME": head}}.run
	effectd(t, "verify", "--data", dir, "--from-head", head).want(t, 0).wantStderr(t, "Checking the whole log")
}

// submitCharge submits one charge and returns its effect ID.
func submitCharge(t *testing.T, dir, causal string) string {
	t.Helper()
	return string(decodeJSON[wire.Effect](t, effectd(t, "submit", "--json", "--data", dir, "-t", "shop", "-o", "charge", "--run-id", "r", "--causal-id", causal,
		"--wait", "terminal", "--timeout", "30s", `{"account":"alice","amount":1}`).want(t, 0)).EffectID)
}

func stopGracefully(t *testing.T, s *backgroundCmd) {
	t.Helper()
	if code := s.signalAndWait(t, syscall.SIGTERM); code != 0 {
		t.Fatalf("exit code %d\n%s", code, s.errs)
	}
}

// This test checks that a receipt can be verified using only the ledger's public key. It also
// checks that a remote witness detects when the ledger's entire disk is rolled back, which the
// ledger cannot detect on its own.
func TestWitnessDetectsDiskRollback(t *testing.T) {
	t.Parallel()
	dir, elsewhere := newLedgerDir(t), t.TempDir()
	setUpChargeService(t, dir)
	effectd(t, "keys", "--ledger", "--data", dir).want(t, 1).wantStderr(t, "effectd serve")
	node := serve(t, dir)
	effectd(t, "task", "open", "shop", "-b", "usd_cents=1000", "--holder", "main/producer", "--data", dir).want(t, 0)
	key := strings.TrimSpace(effectd(t, "keys", "--ledger", "--data", dir).want(t, 0).out)
	keys := effectd(t, "keys", "--json", "--data", dir).want(t, 0)
	if all := decodeJSON[owner.PublicKeys](t, keys); all.Ledger != key || len(all.Users) != 5 || strings.Contains(keys.out, "PRIVATE") || strings.Contains(keys.out, `"SU`) {
		t.Errorf("want the ledger's key, 5 users and no private key:\n%s", keys.out)
	}
	first := submitCharge(t, dir, "1")

	file := filepath.Join(elsewhere, "receipt.json")
	effectd(t, "receipt", first, "--data", dir, "--as", "producer", "-o", file).want(t, 0)
	verify := func(name string) cmdResult {
		t.Helper()
		return effectd(t, "verify", "--passport", name, "--key", key, "--data", filepath.Join(elsewhere, "none"))
	}
	if r := verify(file).want(t, 0); !strings.Contains(r.out, first+" was admitted") {
		t.Errorf("want verify to report that the effect was admitted:\n%s", r.out)
	}
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	passport := filepath.Join(elsewhere, "passport.json")
	effectd(t, "export", "--effect", first, "--data", dir, "-o", passport).want(t, 0)
	if file, err := os.ReadFile(passport); err != nil || effectd(t, "export", "--effect", first, "--data", dir).want(t, 0).out != string(file) {
		t.Errorf("standard output differs from the file: %v", err)
	}
	if r := verify(passport).want(t, 0); !strings.Contains(r.out, "Effect "+first+": the ledger signed 5 events") {
		t.Errorf("want verify to report 5 signed events:\n%s", r.out)
	}
	// adds a BOM and CRLF line endings, as a Windows editor would
	asSaved := func(file string) string {
		t.Helper()
		text, err := os.ReadFile(file)
		if err == nil {
			err = os.WriteFile(file+".saved", []byte("\ufeff"+strings.ReplaceAll(string(text), "\n", "\r\n")+"\r\n"), 0o600)
		}
		if err != nil {
			t.Fatal(err)
		}
		return file + ".saved"
	}
	verify(asSaved(passport)).want(t, 0)
	if again := effectd(t, "verify", "--export", passport, "--key", key).want(t, 0); again.out != verify(passport).out {
		t.Errorf("want the same output with --export:\n%s", again.out)
	}
	effectd(t, "export", "--effect", first, "--tenant", "main", "--data", dir).want(t, 2)
	forged := filepath.Join(elsewhere, "forged.json")
	if err := os.WriteFile(forged, bytes.Replace(text, []byte(`"amount":1,`), []byte(`"amount":2,`), 1), 0o600); err != nil {
		t.Fatal(err)
	}
	if r := verify(forged).want(t, 1); !strings.Contains(r.out, "First violation: digest_mismatch") {
		t.Errorf("want the violation digest_mismatch:\n%s", r.out)
	}
	effectd(t, "verify", "--passport", file, "--data", elsewhere).want(t, 2).wantStderr(t, "--key")
	// A file of unlimited length must be rejected.
	effectd(t, "verify", "--head", "/dev/zero", "--key", key, "--data", dir).want(t, 1).wantStderr(t, "larger than")

	state := filepath.Join(elsewhere, "witness")
	looks := func(code int, verdict checkpoint.Verdict) {
		t.Helper()
		r := effectd(t, "witness", "--json", "--once", "--data", dir, "--key", key, "--state", state).want(t, code)
		if w := decodeJSON[auditor.WitnessResult](t, r); w.Verdict != verdict {
			t.Errorf("%s, want %s: %+v", w.Verdict, verdict, w)
		}
	}
	looks(0, "first")
	stopGracefully(t, node)
	backup := filepath.Join(elsewhere, "backup")
	if err := os.CopyFS(backup, os.DirFS(dir)); err != nil {
		t.Fatal(err)
	}
	node = serve(t, dir)
	// A passport waits for a head that covers the effect's last event. A receipt needs only the admission.
	effectd(t, "export", "--effect", submitCharge(t, dir, "2"), "--data", dir).want(t, 0)
	looks(0, "continues")
	looks(0, "same")
	effectd(t, "verify", "--data", dir, "--head", state).want(t, 0)
	effectd(t, "verify", "--data", dir, "--head", asSaved(state)).want(t, 0)
	effectd(t, "verify", "--data", dir, "--head", "latest", "--key", key).want(t, 0)
	stopGracefully(t, node)
	effectd(t, "verify", "--data", dir, "--head", "latest").want(t, 0)

	// Simulate a disk rollback by restoring the backup. First delete the location that is recorded
	// in the backup, because the ledger would otherwise detect that its files were copied.
	deleteRecordedLocation(t, backup)
	for _, err := range []error{os.RemoveAll(dir), os.CopyFS(dir, os.DirFS(backup))} {
		if err != nil {
			t.Fatal(err)
		}
	}
	serve(t, dir)
	effectd(t, "verify", "--data", dir).want(t, 0) // the ledger alone cannot detect the rollback
	looks(1, "contradicted")
	if r := effectd(t, "verify", "--data", dir, "--head", state).want(t, 1); !strings.Contains(r.out, "First violation: head_mismatch") {
		t.Errorf("want the violation head_mismatch:\n%s", r.out)
	}
	for _, causal := range []string{"3", "4", "5"} { // grow the log beyond its previous length
		effectd(t, "receipt", submitCharge(t, dir, causal), "--data", dir).want(t, 0)
	}
	effectd(t, "witness", "--once", "--data", dir, "--key", key, "--state", state).want(t, 1).wantStderr(t, "refused")
	if !exists(state + ".refused") {
		t.Error("the contradicting head was not saved")
	}
	if r := effectd(t, "verify", "--data", dir, "--head", state).want(t, 1); !strings.Contains(r.out, "head_mismatch") {
		t.Errorf("want the violation head_mismatch:\n%s", r.out)
	}
}
