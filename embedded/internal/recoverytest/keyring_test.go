package recoverytest

import (
	"bytes"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/effectd/effectd/embedded"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/embedded/internal/keyring"
	"github.com/effectd/effectd/embedded/internal/testnode"
	"github.com/effectd/effectd/embedded/offline"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/testkit/s3test"
	"github.com/effectd/effectd/events/testkit/tiertest"
)

var testRootKeys = home.RootKeys{Current: "a root key that has more than 32 characters"}

// readKeyring returns an empty keyring if the bucket has none.
func readKeyring(t *testing.T, b *s3test.Bucket) *keyring.Keyring {
	t.Helper()
	stored := b.Objects("keyring.json")["keyring.json"]
	if stored == nil {
		return &keyring.Keyring{}
	}
	ring, _, err := keyring.Open(stored, testRootKeys.Current, "")
	if err != nil {
		t.Fatal(err)
	}
	return ring
}

func refuseKeyringWrites(method, name string) s3test.Fault {
	if method == http.MethodPut && name == "keyring.json" {
		return s3test.Full
	}
	return s3test.None
}

// startLedgerWithKeyring returns once the backup, which is otherwise updated only by a shutdown, has
// been written for the first time. It also returns the names of the objects in the order of writing.
func startLedgerWithKeyring(t *testing.T) (r *testnode.Fixture, bucket *s3test.Bucket, written []string) {
	t.Helper()
	bucket = s3test.New(t) // it must outlive the node
	r = testnode.New(t, testnode.NewService(t))
	r.WriteFile("effectd.yaml", "backup: "+bucket.URL+"\nbackup_every: 24h\n")
	r.Opts.RootKeys = testRootKeys
	var mu sync.Mutex
	var names []string
	bucket.Inject(func(method, name string) s3test.Fault {
		mu.Lock()
		defer mu.Unlock()
		if method == http.MethodPut {
			names = append(names, name)
		}
		return s3test.None
	})
	r.Start()
	testnode.Eventually(t, "the first backup is written", func() bool { return len(bucket.Objects("index/")) > 0 })
	mu.Lock()
	defer mu.Unlock()
	return r, bucket, slices.Clone(names)
}

func hasLoggedKey(r *testnode.Fixture, public string) bool {
	r.Helper()
	entries, err := r.AttachLog().Read(r.Context(), 1, 0)
	if err != nil {
		r.Fatal(err)
	}
	return slices.ContainsFunc(entries, func(s events.Stored) bool { return bytes.Contains(s.Body, []byte(public)) })
}

func TestNewKeysAreStoredBeforeTheyAreUsed(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	r, bucket, written := startLedgerWithKeyring(t)
	if !strings.HasPrefix(written[0], "keyrings/") || written[1] != "keyring.json" {
		t.Errorf("objects were written in the order %v, want the keyring's copy and the keyring first", written)
	}
	r.Stop() // a second update of the backup may be due, which would store the new keys
	h := r.OpenHome()
	ledgerKey, err := h.LedgerKeyFile()
	if err != nil {
		t.Fatal(err)
	}
	var changes []events.KeyChanged
	rotateLedger := func() (events.KeyChanged, error) {
		if err := h.RotateLedgerKey(ledgerKey); err != nil {
			return events.KeyChanged{}, err
		}
		return h.FinishLedgerKey(ledgerKey)
	}
	// The keyring never sees the first of two rotations.
	for _, rotate := range []func() (events.KeyChanged, error){h.RotateHeads, h.RotateHeads, h.RotatePayloads, rotateLedger} {
		c, err := rotate()
		if err != nil {
			t.Fatal(err)
		}
		changes = append(changes, c)
	}
	bucket.Inject(refuseKeyringWrites)
	r.Start()
	r.AwaitProblem("new keys are not used")
	testnode.Eventually(t, "the node declines to sign", func() bool { return strings.Contains(r.Status().Heads.Reason, "not in the backup's keyring") })
	for _, c := range changes {
		if hasLoggedKey(r, c.PublicKey) {
			t.Errorf("the log has the new %s key, want it withheld until the keyring has it", c.Key)
		}
	}
	bucket.Inject(nil)
	r.Reload()
	for i, c := range changes {
		testnode.Eventually(t, "the log has the new "+string(c.Key)+" key", func() bool { return hasLoggedKey(r, c.PublicKey) })
		if i > 0 && !readKeyring(t, bucket).Has(c.PublicKey) {
			t.Errorf("the keyring lacks the new %s key", c.Key)
		}
	}
}

// A write that has timed out can replace keyring.json after the node's last update.
func TestLateWriteOfKeyringLosesNoKey(t *testing.T) {
	t.Parallel()
	r, bucket, _ := startLedgerWithKeyring(t)
	r.Stop()
	early := bucket.Objects("keyring")
	change, err := r.OpenHome().RotatePayloads()
	testnode.Must(t, err)
	r.Start()
	testnode.Eventually(t, "the log has the new key", func() bool { return hasLoggedKey(r, change.PublicKey) })
	testnode.Must(t, embedded.HooksOf(r.Node).BackUp(t.Context()))
	r.Stop()
	copies := bucket.Objects("keyrings/")
	if len(copies) != 1 {
		t.Errorf("the keyring has %d copies, want only the newest", len(copies))
	}
	for name, body := range early {
		bucket.Set(name, body)
	}

	end := testnode.FoldAndCheck(t, r.ReadStoredLog())
	if report, err := offline.CheckBackup(t.Context(), bucket.URL, testRootKeys, end); err != nil || report.Keyring != "verified" {
		t.Errorf("check of the backup = %+v, %v, want a verified keyring", report, err)
	}
	restored := &testnode.Fixture{TB: t, Dir: filepath.Join(t.TempDir(), "data")}
	_, err = offline.Restore(t.Context(), embedded.Options{Data: restored.Dir, RootKeys: testRootKeys, Logger: testnode.NewLogger()}, bucket.URL)
	testnode.Must(t, err)
	want, err := r.OpenHome().PayloadKey()
	testnode.Must(t, err)
	if got, err := restored.OpenHome().PayloadKey(); err != nil || !bytes.Equal(got, want) {
		t.Errorf("the restore has %d bytes of payload keys (%v), want the original's %d", len(got), err, len(want))
	}
	for _, text := range [][]byte{[]byte("{}"), nil} {
		bucket.Set("keyring.json", text)
		_, err = offline.Restore(t.Context(), embedded.Options{Data: t.TempDir(), RootKeys: testRootKeys, Logger: testnode.NewLogger()}, bucket.URL)
		if err == nil || !strings.Contains(err.Error(), "the newest object in keyrings/") {
			t.Errorf("restore with the keyring %q = %v, want an error that names its copies", text, err)
		}
	}
	bucket.Set("keyring.json", early["keyring.json"])
	for name := range copies {
		bucket.Set(name, []byte("{}"))
		if _, err := offline.CheckBackup(t.Context(), bucket.URL, testRootKeys, end); err == nil || !strings.Contains(err.Error(), name) {
			t.Errorf("check of a damaged copy = %v, want an error that names it", err)
		}
	}
}

func TestKeyAfterGapSignsOnlyOnceItIsStored(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	r, bucket, _ := startLedgerWithKeyring(t)
	r.Stop()
	if _, err := offline.RecoverFromBackup(t.Context(), offline.RecoverOptions{Options: r.Opts, AcceptLoss: true}, bucket.URL); err != nil {
		t.Fatal(err)
	}
	confirmed, err := offline.ConfirmPlace(offline.PlaceOptions{Data: r.Dir}, testnode.FoldAndCheck(t, r.ReadStoredLog()))
	if err != nil || confirmed.HeadKey == "" {
		t.Fatalf("confirmation = %+v, %v, want a new signing key", confirmed, err)
	}
	bucket.Inject(refuseKeyringWrites)
	r.Start()
	testnode.Eventually(t, "the node declines to sign", func() bool { return strings.Contains(r.Status().Heads.Reason, "not in the backup's keyring") })
	if heads := r.Status().Heads; heads.Size > 0 && heads.Signing {
		t.Errorf("heads = %+v, want none that the new key has signed", heads)
	}
	bucket.Inject(nil)
	r.Reload()
	testnode.Eventually(t, "the new key signs", func() bool { heads := r.Status().Heads; return heads.Signing && heads.Key == confirmed.HeadKey })
	if !readKeyring(t, bucket).Has(confirmed.HeadKey) {
		t.Error("the keyring lacks the key that signs")
	}
}

func TestStandbyLeavesTheKeyringToTheLeader(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	bucket := s3test.New(t)
	_, leader, standby := testnode.StartLeaderAndStandby(t, testnode.NewService(t))
	standby.Stop()
	leader.Stop()
	for _, r := range []*testnode.Fixture{leader, standby} {
		r.WriteFile("effectd.yaml", "replicas: 1\nbackup: "+bucket.URL+"\nbackup_every: 24h\n")
		r.Opts.RootKeys = testRootKeys
	}
	leader.Start()
	testnode.Eventually(t, "the leader writes a keyring", func() bool { return len(readKeyring(t, bucket).Keys) > 0 })
	key, err := os.ReadFile(leader.OpenHome().PayloadKeyFile())
	if err != nil {
		t.Fatal(err)
	}
	standby.WriteFile("keys/payload.xk", string(key))
	change, err := standby.OpenHome().RotatePayloads()
	if err != nil {
		t.Fatal(err)
	}
	standby.Start()
	if readKeyring(t, bucket).Has(change.PublicKey) || !embedded.KeyringLacks(standby.OpenHome(), change.PublicKey) {
		t.Fatal("the keyring has the standby's key, want only the leader to write")
	}
	if err := standby.Node.TakeOver(t.Context()); err != nil {
		t.Fatal(err)
	}
	testnode.Eventually(t, "the new leader stores its key", func() bool { return readKeyring(t, bucket).Has(change.PublicKey) })
}
