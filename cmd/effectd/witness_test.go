package main

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/effectd/effectd/events/checkpoint"
	"github.com/effectd/effectd/events/wire"
)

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
	if all := decodeJSON[publicKeys](t, keys); all.Ledger != key || len(all.Users) != 5 || strings.Contains(keys.out, "PRIVATE") || strings.Contains(keys.out, `"SU`) {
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
		if w := decodeJSON[witnessResult](t, r); w.Verdict != verdict {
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
	effectd(t, "receipt", submitCharge(t, dir, "2"), "--data", dir).want(t, 0)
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
