//go:build system || soak

package servicetest

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/effectd/effectd/events/testkit"
	"github.com/effectd/effectd/events/testkit/tiertest"
)

// The URL of a backup, its credentials and the root key are enough to restore an archived ledger.
func TestRestoreFromMinIO(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	checkRestore(t, startMinIO(t))
}

func TestRestoreFromSeaweedFS(t *testing.T) {
	tiertest.Soak(t)
	t.Parallel()
	checkRestore(t, startSeaweedFS(t))
}

func checkRestore(t *testing.T, store apiClient) {
	const backup = "s3://private/backup"
	service := newRelay(t, &cardService{}, nil)
	original := newNode(t, map[string]string{"PAYMENTS_KEY": cardServiceAPIKey},
		editContract(t, readBundledContract(t, "card-payment"), cardServiceURL, service.url)+"\npayload: protected\n")
	credentials := []string{"AWS_EC2_METADATA_DISABLED=true", "AWS_ENDPOINT_URL=" + store.base,
		"AWS_ACCESS_KEY_ID=" + s3Secrets["S3_ACCESS_KEY_ID"], "AWS_SECRET_ACCESS_KEY=" + s3Secrets["S3_SECRET_ACCESS_KEY"]}
	withRootKey := func(key string) []string {
		return append(slices.Clone(credentials), "EFFECTD_ROOT_KEY="+strings.Repeat(key, 32))
	}
	// The store completes a write even if its client is killed, so the original reaches it through a
	// proxy that does the same, and whose Close waits for such writes.
	forward := testkit.NewForwarder(t, store.base, nil)
	proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		forward.ServeHTTP(w, r.WithContext(t.Context()))
	}))
	t.Cleanup(proxy.Close)
	original.env = append(withRootKey("a"), "AWS_ENDPOINT_URL="+proxy.URL)
	writeFile(t, original.dir, "effectd.yaml", fmt.Sprintf("backup: %s\nbackup_every: 50ms\narchive: {dir: s3://private/archive}\n", backup))
	original.mustRun("archive", "enable")
	kill := original.serve()
	original.mustRun("task", "open", "work", "--holder", "main/producer", "--expires", "1h", "--budget", "usd_cents=1000000")
	// If the store is slow, the command stops waiting, and the node switches once the key is stored.
	if r := original.run("keys", "rotate", "payloads"); r.code != 0 && !strings.Contains(r.stderr, "the key was rotated") {
		t.Fatalf("keys rotate: exit code %d, want a rotation\n%s", r.code, r.stderr)
	}
	original.mustRun("watch", "--from", "1", "--type", "key-changed", "--count", "1")
	paid := original.submitStep("paid", "card-payment", cardPayload, "--wait", "terminal").wantSummary("completed")
	original.mustRun("archive", "run", "--keep", "0s") // waits for the backup
	kill()
	proxy.Close()
	producerKey := must(os.ReadFile(filepath.Join(original.dir, "keys", "producer.nk")))(t)
	check(t, os.RemoveAll(original.dir))
	objects := listObjects(t, store, "")

	n := &testNode{t: t, dir: filepath.Join(t.TempDir(), "new"), env: withRootKey("b")}
	for location, cause := range map[string]string{backup: "root key", "s3://private/empty": "there is no backup"} {
		if r := n.run("recover", "--from", location, "--accept-loss"); r.code == 0 || !strings.Contains(r.stderr, cause) {
			t.Errorf("recover --from %s: exit code %d and %q, want a failure that mentions %q", location, r.code, r.stderr, cause)
		}
	}
	n.env = withRootKey("a")
	n.mustRun("recover", "--from", backup, "--accept-loss")
	n.mustRun("user", "rotate", "operator")
	n.mustRun("ledger", "confirm-place", "--allow", "card-payment")
	earlier := &testNode{t: t, dir: filepath.Join(t.TempDir(), "earlier"), env: n.env}
	check(t, os.CopyFS(earlier.dir, os.DirFS(n.dir)))
	earlier.mustRun("verify") // the original's backup is no mark of the restored ledger
	n.serve()
	writeFile(t, n.dir, "keys/producer.nk", string(producerKey))
	if again := n.submitStep("paid", "card-payment", cardPayload); again.EffectID != paid.EffectID {
		t.Errorf("a repeat returned effect %s, want %s", again.EffectID, paid.EffectID)
	}
	if writes, _ := service.counts(); writes != 1 {
		t.Errorf("the service received %d requests, want 1", writes)
	}
	if now := listObjects(t, store, ""); !slices.Equal(now, objects) {
		t.Errorf("objects before --take-backup = %v, want %v", now, objects)
	}

	n.mustRun("ledger", "confirm-place", "--take-backup")
	n.mustRun("task", "open", "later", "--holder", "main/producer")
	n.mustRun("archive", "run", "--keep", "0s")
	// The backup is still withheld from the earlier copy, but now has that ledger's own entries.
	if r := earlier.run("verify"); r.code != 4 || !strings.Contains(r.stdout+r.stderr, "backup in "+backup) {
		t.Errorf("verify of the earlier copy: exit code %d, want 4 and the backup's mark\n%s%s", r.code, r.stdout, r.stderr)
	}
	second := &testNode{t: t, dir: filepath.Join(t.TempDir(), "second"), env: n.env}
	second.mustRun("recover", "--from", backup, "--accept-loss")
	if shown := second.mustRun("ledger", "confirm-place", "--show"); !strings.Contains(shown, "later") {
		t.Errorf("a second restore shows\n%s\nwant the task that was opened after --take-backup", shown)
	}
}
