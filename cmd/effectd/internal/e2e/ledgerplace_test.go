package e2e

import (
	"encoding/json/v2"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/effectd/effectd/embedded"
	"github.com/effectd/effectd/embedded/payments"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
)

// deleteRecordedLocation deletes a data directory's recorded location, so that tests can use a copy
// without running `ledger confirm-place`.
func deleteRecordedLocation(t *testing.T, dir string) {
	t.Helper()
	if err := os.RemoveAll(filepath.Join(dir, "place.json")); err != nil {
		t.Fatal(err)
	}
}

// copyDirWithCp copies a directory with cp -a. It retries if a running node renames a file during
// the copy.
func copyDirWithCp(t *testing.T, dir string) string {
	t.Helper()
	for tries := 1; ; tries++ {
		to := filepath.Join(t.TempDir(), "copy")
		out, err := exec.Command("cp", "-a", dir, to).CombinedOutput()
		if err == nil {
			return to
		}
		if tries == 5 {
			t.Fatalf("%v\n%s", err, out)
		}
	}
}

// submitPayment submits a payment of a fixed amount using the given causal ID, and waits for its
// outcome.
func submitPayment(t *testing.T, dir, causal string) wire.Effect {
	t.Helper()
	return decodeJSON[wire.Effect](t, effectd(t, paymentArgs(dir, causal)...).want(t, 0))
}

func paymentArgs(dir, causal string) []string {
	return []string{"submit", "--json", "--data", dir, "-t", "shop", "-o", "charge", "--run-id", "r", "--causal-id", causal,
		"--wait", "terminal", "--timeout", "30s", `{"account":"alice","amount":1}`}
}

func parseReadyLine(t *testing.T, node *backgroundCmd) (r embedded.Ready) {
	t.Helper()
	if err := json.Unmarshal([]byte(node.first), &r); err != nil {
		t.Fatal(err)
	}
	return r
}

// verifyReceipt fetches and verifies an effect's receipt, and returns the key that signed it.
func verifyReceipt(t *testing.T, dir string, id events.EffectID) string {
	t.Helper()
	key := strings.TrimSpace(effectd(t, "keys", "--ledger", "--data", dir).want(t, 0).out)
	receipt := filepath.Join(t.TempDir(), "receipt")
	effectd(t, "receipt", string(id), "--data", dir, "-o", receipt).want(t, 0)
	effectd(t, "verify", "--passport", receipt, "--key", key).want(t, 0)
	return key
}

func stopNode(t *testing.T, node *backgroundCmd) {
	t.Helper()
	if code := node.signalAndWait(t, syscall.SIGTERM); code != 0 {
		t.Fatalf("exit code %d\n%s", code, node.errs)
	}
}

// newShopLedger creates a ledger with an open task named "shop", and stops its node. It returns the
// data directory and a fake payment service that deduplicates requests by idempotency key.
func newShopLedger(t *testing.T) (string, *payments.Service) {
	t.Helper()
	dir := newLedgerDir(t)
	service := setUpChargeService(t, dir)
	node := serve(t, dir)
	effectd(t, "task", "open", "shop", "-b", "usd_cents=1000", "--holder", "main/producer", "--data", dir).want(t, 0)
	stopNode(t, node)
	return dir, service
}

// wantAliceCharged checks how many times the payment service has charged Alice, regardless of which
// copy of the ledger sent the requests.
func wantAliceCharged(t *testing.T, s *payments.Service, want int) {
	t.Helper()
	if n, _ := s.Charged("alice"); n != want {
		t.Errorf("charged %d times, want %d", n, want)
	}
}

// A copy of a ledger does not write to its log or send effects until its new location has been
// confirmed. Any effects that were still open when the copy was made become `unknown` and are never
// sent. If a step is submitted again, it gets the same idempotency key that it had in the original
// ledger.
func TestCopiedLedgerRequiresConfirmation(t *testing.T) {
	t.Parallel()
	dir, service := newShopLedger(t)
	node := serve(t, dir)
	held := decodeJSON[wire.Effect](t, effectd(t, "prepare", "--json", "--data", dir, "-t", "shop", "-o", "charge", "--run-id", "r", "--causal-id", "held",
		`{"account":"alice","amount":1}`).want(t, 0))
	running := copyDirWithCp(t, dir) // the node is running, so the copy includes node.json
	effectd(t, "ledger", "confirm-place", "--show", "--json", "--data", running).want(t, 0).wantStdout(t, `"unknown":1`)
	stopNode(t, node)
	copied := copyDirWithCp(t, dir)
	node = serve(t, dir)
	paid := submitPayment(t, dir, "1")
	wantAliceCharged(t, service, 1)

	second := serve(t, copied)
	if r := parseReadyLine(t, second); r.Trusted || !strings.Contains(r.Reason, "confirm-place") || !strings.Contains(r.Reason, dir) {
		t.Fatalf("ready line = %+v, want an untrusted ledger, confirm-place and the original's directory", r)
	}
	effectd(t, "submit", "--data", copied, "-t", "shop", "-o", "charge", "--run-id", "r", "--causal-id", "1", `{"account":"alice","amount":1}`).want(t, 4)
	effectd(t, "ledger", "confirm-place", "--data", copied, "--show").want(t, 0).wantStdout(t, "main/producer", "usd_cents", "permit", "unknown", "mirror of the feed")
	out := effectd(t, "ledger", "confirm-place", "--data", copied).want(t, 0).wantStdout(t, "unknown", "log's readers", "Next: effectd ledger confirm-place", "--allow charge").out
	if words := len(strings.Fields(out)); words > 120 {
		t.Errorf("confirm-place printed %d words, want at most 120:\n%s", words, out)
	}
	effectd(t, "ledger", "status", "--data", copied).want(t, 0)
	again := submitPayment(t, copied, "1")
	if again.EffectID == paid.EffectID || again.IdempotencyKey != paid.IdempotencyKey {
		t.Errorf("the copy used the key %s, but the original used %s", again.IdempotencyKey, paid.IdempotencyKey)
	}
	wantAliceCharged(t, service, 1)
	lost := decodeJSON[wire.Effect](t, effectd(t, "get", "--json", "--data", copied, string(held.EffectID)).want(t, 3))
	if lost.State != wire.StateUnknown || lost.Unknown.Reason != events.ReasonHistoryMissing || len(lost.Reservation) == 0 {
		t.Errorf("the open effect is %+v", lost)
	}
	if service.Sent(string(held.IdempotencyKey)) > 0 {
		t.Error("the copy sent an open effect")
	}
	if verifyReceipt(t, dir, paid.EffectID) == verifyReceipt(t, copied, again.EffectID) {
		t.Error("one key signs two histories")
	}
	stopNode(t, second)
	stopNode(t, node)
	runVerify(t, 0, "--data", copied)
	second = serve(t, copied) // the confirmation survives a restart
	if r := parseReadyLine(t, second); !r.Trusted {
		t.Errorf("ready line = %+v, want a trusted ledger", r)
	}
	stopNode(t, second)
}

// A data directory's location must be confirmed after the directory is renamed or restored from a
// backup, but not when it is accessed through a symbolic link.
func TestLocationChangeDetection(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	dir, _ := newShopLedger(t)
	trusted := func(dir string, want bool) {
		t.Helper()
		node := serve(t, dir)
		if r := parseReadyLine(t, node); r.Trusted != want {
			t.Errorf("%s: ready line = %+v, want trusted = %t", dir, r, want)
		}
		stopNode(t, node)
	}
	link := filepath.Join(t.TempDir(), "link")
	if err := os.Symlink(dir, link); err != nil {
		t.Fatal(err)
	}
	trusted(link, true)
	moved := dir + "-moved"
	if err := os.Rename(dir, moved); err != nil {
		t.Fatal(err)
	}
	trusted(moved, false)
	node := serve(t, moved)
	if r := parseReadyLine(t, node); !strings.Contains(r.Reason, "place: NAME") {
		t.Errorf("ready line = %+v, want a reason that suggests the place setting", r)
	}
	stopNode(t, node)
	if err := os.Rename(moved, dir); err != nil {
		t.Fatal(err)
	}
	trusted(dir, true)

	backup := copyDirWithCp(t, dir)
	trusted(dir, true)
	if err := os.RemoveAll(dir); err != nil {
		t.Fatal(err)
	}
	if out, err := exec.Command("cp", "-a", backup, dir).CombinedOutput(); err != nil {
		t.Fatalf("copy the backup: %v\n%s", err, out)
	}
	trusted(dir, false)
	effectd(t, "ledger", "confirm-place", "--data", dir).want(t, 0)
	trusted(dir, true)

	settings := filepath.Join(dir, "effectd.yaml")
	if err := os.WriteFile(settings, []byte("place: box\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	if err := os.Rename(dir, moved); err != nil {
		t.Fatal(err)
	}
	trusted(moved, true) // a configured `place` name is checked instead of the path
	if err := os.Rename(moved, dir); err != nil {
		t.Fatal(err)
	}
	trusted(dir, true) // simulates a container that mounts the directory at a different path
	if err := os.Rename(dir, moved); err != nil {
		t.Fatal(err)
	}
	deleteRecordedLocation(t, moved)
	// simulates a directory from an older version that did not write place.json
	trusted(moved, true)
}

// restoreLikeRsync restores a backup over an existing directory, imitating `rsync -a --delete`.
// Like rsync, it skips files that have the same size and modification time in both places.
func restoreLikeRsync(t *testing.T, backup, dir string) {
	t.Helper()
	script := `cd "$1" && find . -type f | while read -r f; do
	[ -e "$0/$f" ] || rm "$f"; done
cd "$0" && find . -type f | while read -r f; do
	[ "$(stat -c %s%y "$f")" = "$(stat -c %s%y "$1/$f" 2>&1)" ] || { mkdir -p "$(dirname "$1/$f")" && cp -a "$f" "$1/$f.part" && mv "$1/$f.part" "$1/$f"; } || exit 1; done`
	if out, err := exec.Command("sh", "-c", script, backup, dir).CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
}

// Restoring a backup in place requires confirmation, even if only the changed files are replaced.
func TestBackupRestoredInPlaceRequiresConfirmation(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	dir, service := newShopLedger(t)
	backup := copyDirWithCp(t, dir)
	node := serve(t, dir)
	submitPayment(t, dir, "1")
	stopNode(t, node)
	restoreLikeRsync(t, backup, dir)
	node = serve(t, dir)
	if r := parseReadyLine(t, node); r.Trusted || !strings.Contains(r.Reason, "confirm-place") {
		t.Errorf("ready line = %+v, want an untrusted ledger and confirm-place", r)
	}
	effectd(t, "submit", "--data", dir, "-t", "shop", "-o", "charge", "--run-id", "r", "--causal-id", "1", `{"account":"alice","amount":1}`).want(t, 4)
	stopNode(t, node)
	wantAliceCharged(t, service, 1)
}

// A copy that is made while the node is running records the same location as the original
// directory. Even so, restoring that copy over the original requires confirmation, because the
// original has recorded more entries since the copy was made.
func TestLiveCopyRestoredInPlaceRequiresConfirmation(t *testing.T) {
	t.Parallel()
	dir, service := newShopLedger(t)
	node := serve(t, dir)
	copied := copyDirWithCp(t, dir)
	submitPayment(t, dir, "1")
	stopNode(t, node)
	if out, err := exec.Command("cp", "-a", copied+"/.", dir).CombinedOutput(); err != nil {
		t.Fatalf("copy the directory back: %v\n%s", err, out)
	}
	node = serve(t, dir)
	if r := parseReadyLine(t, node); r.Trusted || !strings.Contains(r.Reason, "confirm-place") {
		t.Errorf("ready line = %+v, want an untrusted ledger and confirm-place", r)
	}
	effectd(t, "submit", "--data", dir, "-t", "shop", "-o", "charge", "--run-id", "r", "--causal-id", "1", `{"account":"alice","amount":1}`).want(t, 4)
	effectd(t, "ledger", "confirm-place", "--data", dir).want(t, 0).wantStdout(t, "The log may be missing effects after")
	stopNode(t, node)
	wantAliceCharged(t, service, 1)
}

// After a move, the ledger keeps running in its new location with all of its state intact. Using
// the old directory produces an error that says where the ledger was moved to.
func TestMovedLedgerKeepsItsState(t *testing.T) {
	t.Parallel()
	dir, service := newShopLedger(t)
	node := serve(t, dir)
	paid := submitPayment(t, dir, "1")
	held := decodeJSON[wire.Effect](t, effectd(t, "prepare", "--json", "--data", dir, "-t", "shop", "-o", "charge", "--run-id", "r", "--causal-id", "held",
		`{"account":"alice","amount":1}`).want(t, 0))
	effectd(t, "move", "--data", dir, "--to", dir+"-new").want(t, 1).wantStderr(t, "another effectd process")
	stopNode(t, node)

	effectd(t, "move", "--data", dir, "--to", dir+"/nats/new").want(t, 1).wantStderr(t, "inside the data directory that is being moved")

	far := copyDirWithCp(t, dir)
	effectd(t, "move", "--data", dir, "--to", dir+"-new").want(t, 0)
	effectd(t, "serve", "--data", dir, "--listen", "127.0.0.1:0").want(t, 1).wantStderr(t, dir+"-new")
	effectd(t, "move", "--data", dir, "--to", "elsewhere:/data").want(t, 1).wantStderr(t, dir+"-new")
	if r := effectd(t, "doctor", "--data", dir).want(t, 1).wantStdout(t, "was moved to "+dir+"-new"); strings.Contains(r.out, "effectd serve --data "+dir) {
		t.Errorf("doctor suggests serving the old directory:\n%s", r.out)
	}
	node = serve(t, dir+"-new")
	if r := parseReadyLine(t, node); !r.Trusted {
		t.Fatalf("ready line = %+v, want a trusted ledger", r)
	}
	if again := submitPayment(t, dir+"-new", "1"); !again.Repeat || again.EffectID != paid.EffectID {
		t.Errorf("effect = %+v, want a repeat of %s", again, paid.EffectID)
	}
	effectd(t, "admit", "--data", dir+"-new", string(held.EffectID)).want(t, 0)
	stopNode(t, node)
	runVerify(t, 0, "--data", dir+"-new")

	// To move a ledger to another machine, the owner copies the directory manually. The tombstone
	// that `move` leaves in the directory proves that the copy contains the complete ledger.
	deleteRecordedLocation(t, far)
	effectd(t, "move", "--data", far, "--to", "host:/data").want(t, 0).wantStdout(t, "confirm-place")
	effectd(t, "serve", "--data", far, "--listen", "127.0.0.1:0").want(t, 1).wantStderr(t, "host:/data")
	arrived := copyDirWithCp(t, far)
	node = serve(t, arrived)
	if r := parseReadyLine(t, node); r.Trusted {
		t.Fatalf("ready line = %+v, want an untrusted ledger", r)
	}
	effectd(t, "ledger", "confirm-place", "--data", arrived).want(t, 0)
	if got := decodeJSON[wire.Effect](t, effectd(t, "get", "--json", "--data", arrived, string(held.EffectID)).want(t, 0)); got.State != wire.StatePermitted {
		t.Errorf("the open effect is %s", got.State)
	}
	stopNode(t, node)
	if n := service.Sent(string(paid.IdempotencyKey)); n != 1 {
		t.Errorf("sent %d times", n)
	}
}

// copyKeysAndConfig returns a new directory with only the keys and configuration files of a ledger.
func copyKeysAndConfig(t *testing.T, dir string) string {
	t.Helper()
	fresh := filepath.Join(t.TempDir(), "data")
	if err := os.Mkdir(fresh, 0o700); err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{"keys", "operations", "secrets", "users.yaml", "policy.cedar", "effectd.yaml"} {
		if out, err := exec.Command("cp", "-a", filepath.Join(dir, name), fresh).CombinedOutput(); err != nil && name != "secrets" {
			t.Fatalf("%v\n%s", err, out)
		}
	}
	return fresh
}

// The keys, the configuration files and an export are enough to recover from a total loss. The
// service deduplicates any effects that are missing from the export.
func TestExportRecoversFromTotalLoss(t *testing.T) {
	t.Parallel()
	dir, service := newShopLedger(t)
	node := serve(t, dir)
	known := submitPayment(t, dir, "known")
	export := filepath.Join(t.TempDir(), "log.zst")
	effectd(t, "export", "--data", dir, "--out", export).want(t, 0)
	forgotten := submitPayment(t, dir, "forgotten")
	stopNode(t, node)

	fresh := copyKeysAndConfig(t, dir)
	writeFileInDir(t, fresh, "effectd.yaml", "backup: backup\n")
	effectd(t, "recover", "--data", fresh, "--export", export).want(t, 1).wantStderr(t, "--accept-loss")
	effectd(t, "recover", "--data", fresh, "--export", export, "--accept-loss").want(t, 0).wantStdout(t, "confirm-place --data "+fresh+" --take-backup")
	node = serve(t, fresh)
	if r := parseReadyLine(t, node); r.Trusted {
		t.Fatalf("ready line = %+v, want an untrusted ledger", r)
	}
	effectd(t, "task", "open", "x", "--data", fresh).want(t, 4)
	effectd(t, "ledger", "confirm-place", "--data", fresh).want(t, 0).wantStdout(t, "Check each service")
	if again := submitPayment(t, fresh, "known"); !again.Repeat || again.EffectID != known.EffectID {
		t.Errorf("effect = %+v, want a repeat of %s", again, known.EffectID)
	}
	if again := submitPayment(t, fresh, "forgotten"); again.IdempotencyKey != forgotten.IdempotencyKey || again.EffectID == forgotten.EffectID {
		t.Errorf("effect = %+v, want a new effect with the key %s", again, forgotten.IdempotencyKey)
	}
	wantAliceCharged(t, service, 2)
	stopNode(t, node)
	runVerify(t, 0, "--data", fresh)
}

// If the log on an external server is restored from an incomplete backup, every node can resume
// from it after `recover --accept-loss`, once the owner has confirmed the restored ledger.
func TestAcceptLossOnExternalServer(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	requireNATSServer(t)
	requireNATSCLI(t)
	dir, url, own := createLedgerOnExternalServer(t)
	service := setUpChargeService(t, dir)
	node := serve(t, dir, "--nats", url, "--nkey", own)
	effectd(t, "task", "open", "shop", "-b", "usd_cents=1000", "--holder", "main/producer", "--data", dir).want(t, 0)
	backup := filepath.Join(t.TempDir(), "backup")
	runNATSCLI(t, url, own, "--inbox-prefix", "_INBOX._.ledger", "backup", "stream", "--no-progress", "EFFECTS", backup)
	forgotten := submitPayment(t, dir, "forgotten")
	former := verifyReceipt(t, dir, forgotten.EffectID)
	other := filepath.Join(t.TempDir(), "other")
	effectd(t, "join", "--data", other, "--nats", url, "--nkey", own).want(t, 0)
	appendToFile(t, filepath.Join(other, "effectd.yaml"), longFailoverTimeoutConfig)
	standby := serve(t, other, "--nats", url, "--nkey", own)
	stopNode(t, standby)
	stopNode(t, node)

	restored, _ := startExternalServer(t, dir, t.TempDir())
	runNATSCLI(t, restored, own, "--inbox-prefix", "_INBOX._.ledger", "backup", "restore", "stream", "--no-progress", backup)
	on := []string{"--nats", restored, "--nkey", own}
	effectd(t, append([]string{"recover", "--data", dir}, on...)...).want(t, 4).wantStderr(t, "--accept-loss")
	effectd(t, append([]string{"recover", "--data", dir, "--accept-loss"}, on...)...).want(t, 0).wantStdout(t, "confirm-place")
	node = serve(t, dir, on...)
	if r := parseReadyLine(t, node); r.Trusted || !strings.Contains(r.Reason, "confirm-place") {
		t.Fatalf("ready line = %+v, want an untrusted ledger and confirm-place", r)
	}
	effectd(t, "ledger", "confirm-place", "--data", dir).want(t, 0).wantStdout(t, "Check each service")
	if again := submitPayment(t, dir, "forgotten"); again.IdempotencyKey != forgotten.IdempotencyKey {
		t.Errorf("the key is %s, but was %s before the loss", again.IdempotencyKey, forgotten.IdempotencyKey)
	} else if verifyReceipt(t, dir, again.EffectID) == former {
		t.Error("one key signs two histories")
	}
	wantAliceCharged(t, service, 1)

	// The other node accepts the restored log, and becomes the leader when the first node stops.
	standby = serve(t, other, on...)
	if r := parseReadyLine(t, standby); r.Trusted {
		t.Errorf("standby's ready line = %+v, want an untrusted ledger", r)
	}
	stopNode(t, standby)
	effectd(t, append([]string{"recover", "--data", other, "--accept-loss"}, on...)...).want(t, 0)
	standby = serve(t, other, on...)
	if r := parseReadyLine(t, standby); !r.Trusted {
		t.Fatalf("standby's ready line = %+v, want a trusted ledger", r)
	}
	stopNode(t, node)
	next := []string{"submit", "--json", "--nats", restored, "--nkey", filepath.Join(dir, "keys", "producer.nk"), "-t", "shop", "-o", "charge",
		"--run-id", "r", "--causal-id", "next", "--wait", "admitted", "--timeout", "30s", `{"account":"alice","amount":1}`}
	awaitLeader(t, "--nats", restored, "--nkey", filepath.Join(dir, "keys", "operator.nk"))
	if e := decodeJSON[wire.Effect](t, effectd(t, next...).want(t, 0)); e.Receipt == nil {
		t.Errorf("effect = %+v, want it admitted with a receipt", e)
	}
	stopNode(t, standby)
}

// If no copy of the log is supplied, `recover --accept-loss` resumes from the entries that are
// still in the store.
func TestAcceptLossWithoutCopy(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	dir, _ := newShopLedger(t)
	node := serve(t, dir)
	known := submitPayment(t, dir, "known")
	stopNode(t, node)
	if err := os.RemoveAll(filepath.Join(dir, "anchor")); err != nil {
		t.Fatal(err)
	}
	effectd(t, "recover", "--data", dir).want(t, 2)
	effectd(t, "recover", "--data", dir, "--accept-loss").want(t, 0).wantStdout(t, "confirm-place")
	effectd(t, "ledger", "confirm-place", "--data", dir).want(t, 0)
	node = serve(t, dir)
	if again := submitPayment(t, dir, "known"); !again.Repeat || again.EffectID != known.EffectID {
		t.Errorf("%+v", again)
	}
	stopNode(t, node)
	runVerify(t, 0, "--data", dir)
}

// When a node starts in a copied directory, its first line of output shows its address, then the
// reason that it is read-only, and then the suggested next step.
func TestServeReportsCopiedDirectory(t *testing.T) {
	t.Parallel()
	dir := newLedgerDir(t)
	serve(t, dir).signalAndWait(t, syscall.SIGTERM)
	moved := dir + "-moved"
	if err := os.Rename(dir, moved); err != nil {
		t.Fatal(err)
	}
	node := invocation{}.start(t, "serve", "--data", moved, "--listen", "127.0.0.1:0", "--console", "off")
	if !containsInOrder(node.first, "on nats://127.0.0.1:", ". The ledger is read-only: the data directory was at", "no other copy has been used, continue with this copy by running: effectd ledger confirm-place --data "+moved) || strings.Contains(node.first, "trusted") {
		t.Error(node.first)
	}
}

// A stopped node's checks see a backup that is ahead of the log. If that backup is away instead,
// recover does not call the ledger complete, and the node waits until forget-mark.
func TestCommandsReportTheBackupsMark(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	dir, _ := newShopLedger(t)
	backup, export := filepath.Join(t.TempDir(), "backup"), filepath.Join(t.TempDir(), "log.jsonl")
	writeFileInDir(t, dir, "effectd.yaml", "backup: "+backup+"\nbackup_every: 50ms\n")
	node := serve(t, dir)
	eventually(t, "the node has used the backup", func() bool { return exists(filepath.Join(dir, "marks.json")) })
	stopNode(t, node)
	effectd(t, "export", "--data", dir, "--out", export).want(t, 0)
	rollBack := snapshotDirs(t, []string{dir})[0]
	node = serve(t, dir)
	submitPayment(t, dir, "lost")
	awaitSettledInBackup(t, backup, 1)
	stopNode(t, node)
	rollBack()
	for _, command := range []string{"verify", "doctor"} {
		effectd(t, command, "--data", dir).want(t, 4).wantStdout(t, "the backup in "+backup, "--export")
	}

	if err := os.RemoveAll(backup); err != nil {
		t.Fatal(err)
	}
	if r := effectd(t, "recover", "--data", dir, "--export", export).want(t, 0).wantStdout(t, "forget-mark backup"); strings.Contains(r.out, "is complete") {
		t.Errorf("recover prints %q, want no claim that the ledger is complete", r.out)
	}
	invocation{}.start(t, serveArgs(dir, nil)...)
	effectd(t, "ledger", "status", "--data", dir).want(t, 4)
	effectd(t, "ledger", "forget-mark", "anchor", "--data", dir).want(t, 2)
	effectd(t, "ledger", "forget-mark", "backup", "--data", dir).want(t, 0).wantStdout(t, "no longer waits")
	submitPayment(t, dir, "next")
}
