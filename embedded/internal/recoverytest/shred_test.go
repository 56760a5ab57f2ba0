package recoverytest

import (
	"bytes"
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/effectd/effectd/embedded/internal/backupstore"
	"github.com/effectd/effectd/embedded/internal/testnode"
	"github.com/effectd/effectd/embedded/offline"
	"github.com/effectd/effectd/embedded/site"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/testkit/s3test"
	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
)

func readTree(t testing.TB, dir string) map[string][]byte {
	t.Helper()
	files := map[string][]byte{}
	testnode.Must(t, filepath.WalkDir(dir, func(name string, f fs.DirEntry, err error) error {
		if err == nil && f.Type().IsRegular() {
			files[name], _ = os.ReadFile(name) // a running node may have replaced it
		}
		return nil
	}))
	return files
}

// findText returns the files that have a text, as it is or in base64 at any offset.
func findText(files map[string][]byte, text string) (names []string) {
	forms := []string{text}
	for skipped := range 3 {
		whole := text[skipped:]
		forms = append(forms, base64.StdEncoding.EncodeToString([]byte(whole[:len(whole)/3*3])))
	}
	for name, contents := range files {
		if slices.ContainsFunc(forms, func(form string) bool { return bytes.Contains(contents, []byte(form)) }) {
			names = append(names, name)
		}
	}
	return names
}

func forEachBackup(t *testing.T, test func(t *testing.T, location string, read func() map[string][]byte)) {
	t.Run("directory", func(t *testing.T) {
		t.Parallel()
		dir := t.TempDir()
		test(t, dir, func() map[string][]byte { return readTree(t, dir) })
	})
	t.Run("objects", func(t *testing.T) {
		t.Parallel()
		b := s3test.New(t)
		test(t, b.URL, func() map[string][]byte { return b.Objects("") })
	})
}

// takeOver restores a stopped ledger's backup, and starts a node that begins a new generation of it.
func takeOver(t *testing.T, l *protectedLedger) *protectedLedger {
	r := newRestoreTarget(t, l.Fixture, false)
	r.mustRestore(l.backup)
	r.copyUserKeys(l.Dir)
	_, err := offline.ConfirmPlace(offline.PlaceOptions{Data: r.Dir, Rules: "log", TakeBackup: true, Allow: []events.OperationName{"charge"}},
		testnode.FoldAndCheck(t, r.ReadStoredLog()))
	testnode.Must(t, err)
	r.Start()
	r.BackUp()
	return &protectedLedger{Fixture: r.Fixture, service: l.service, backup: l.backup}
}

func (l *protectedLedger) stopAndReadCiphertext(e wire.Effect) string {
	if l.Node == nil {
		l.Start()
	}
	return slices.Collect(maps.Values(l.stopAndReadPayloads(e)))[0][:60]
}

// Invariant B19.
func TestShreddedPayloadLeavesEveryGenerationAtTheNextUpdate(t *testing.T) {
	t.Parallel()
	forEachBackup(t, func(t *testing.T, location string, read func() map[string][]byte) {
		original := startProtectedLedger(t, location)
		all := original.chargeMany("step", 4)
		first, second := original.stopAndReadCiphertext(all[1]), original.stopAndReadCiphertext(all[3])
		kept := original.stopAndReadCiphertext(all[2])
		l := takeOver(t, original)
		if _, err := os.Stat(location); err == nil { // a directory is set aside only if it has lost entries
			copyDir(t, copyToTempDir(t, location), filepath.Join(location, backupstore.OlderPrefix+"1"))
		}
		if got := findText(read(), first); len(got) != 2 {
			t.Fatalf("the payload is in %v, want two generations", got)
		}
		l.shred(all[1])
		l.BackUp()
		l.shred(all[3])
		l.Stop() // makes the last update
		l.Start()
		l.BackUp()
		if got := slices.Concat(findText(read(), first), findText(read(), second)); got != nil || len(findText(read(), kept)) != 2 {
			t.Errorf("shredded payloads are in %v and another in %v, want none and two generations", got, findText(read(), kept))
		}
		l.Stop()
		if _, err := offline.CheckBackup(t.Context(), location, testRootKeys, testnode.FoldAndCheck(t, l.ReadStoredLog())); err != nil {
			t.Errorf("CheckBackup: %v, want no error", err)
		}
	})
}

// countStoredRequests counts the encrypted requests in the copies of the queue.
func countStoredRequests(files map[string][]byte) (n int) {
	for _, contents := range files {
		n += bytes.Count(contents, []byte(`"subject":"encrypted"`))
	}
	return n
}

// An older generation keeps the requests that were queued at the loss, beside the keyring.
func TestShredRemovesItsRequestFromAnOlderQueue(t *testing.T) {
	t.Parallel()
	forEachBackup(t, func(t *testing.T, location string, read func() map[string][]byte) {
		original := startProtectedLedger(t, location)
		pauseAndEnqueue(original.Fixture, "a", "b", "c")
		original.Stop()
		older := filepath.Join(location, backupstore.OlderPrefix+"1")
		if site.PathExists(location) {
			copyDir(t, copyToTempDir(t, location), older)
		}
		l := takeOver(t, original)
		l.resumeAndEmptyQueue()
		l.BackUp()
		l.shred(l.AwaitQueuedOutcome("r", "b"))
		l.BackUp()
		if got := countStoredRequests(read()); got != 2 {
			t.Errorf("the backup has %d requests, want the 2 that were not shredded", got)
		}
		if site.PathExists(location) {
			again := newRestoreTarget(t, original.Fixture, false)
			again.mustRestore(older)
			wantRestoredRequests(again.Fixture, 2)
			if text, _ := os.ReadFile(site.RestoredRequestsFile(again.Dir)); findText(map[string][]byte{"": text}, `"causal_id":"b",`) != nil {
				t.Error("the shredded request was restored, want the other two")
			}
		}
	})
}

func TestShreddedRequestLeavesALongQueueAtTheNextUpdate(t *testing.T) {
	t.Parallel()
	forEachBackup(t, func(t *testing.T, location string, read func() map[string][]byte) {
		l := startProtectedLedger(t, location)
		pauseAndEnqueue(l.Fixture, "a", "b", "c")
		l.BackUp()
		if got := countStoredRequests(read()); got != 3 {
			t.Fatalf("the backup has %d requests, want 3", got)
		}
		l.resumeAndEmptyQueue()
		l.shred(l.AwaitQueuedOutcome("r", "b"))
		l.BackUp()
		if got := countStoredRequests(read()); got != 0 {
			t.Errorf("the backup has %d requests, want none", got)
		}
	})
}

// resumeAndEmptyQueue undoes [pauseAndEnqueue], whose last step must be "c".
func (l *protectedLedger) resumeAndEmptyQueue() {
	testnode.MustCall(l.Fixture, func(ctx context.Context) (wire.PauseReply, error) {
		return l.UserClient("operator").Resume(ctx, wire.PauseRequest{Reason: "test"})
	})
	l.AwaitQueuedOutcome("r", "c")
	l.AwaitEmptyQueue()
}

func TestOlderGenerationVerifiesAfterAShredOfItsUnfinishedEffect(t *testing.T) {
	t.Parallel()
	l := startProtectedLedger(t, t.TempDir())
	e := testnode.MustCall(l.Fixture, func(ctx context.Context) (wire.Effect, error) {
		return l.UserClient("producer").Prepare(ctx, testnode.NewProtectedCharge("r", "a"))
	})
	l.Stop()
	older, end := filepath.Join(l.backup, backupstore.OlderPrefix+"1"), testnode.FoldAndCheck(t, l.ReadStoredLog())
	copyDir(t, copyToTempDir(t, l.backup), older)
	l.Start()
	testnode.MustCall(l.Fixture, func(ctx context.Context) (wire.Effect, error) {
		return l.UserClient("producer").Withdraw(ctx, wire.EffectReasonRequest{EffectID: e.EffectID, Reason: "test"})
	})
	l.shred(e)
	l.BackUp()
	if _, err := offline.CheckBackup(t.Context(), older, testRootKeys, end); err != nil {
		t.Errorf("CheckBackup: %v, want no error", err)
	}
	// In the current generation, a shred cannot follow the end of the log.
	if _, err := offline.CheckBackup(t.Context(), copyToTempDir(t, older), testRootKeys, end); !errors.Is(err, backupstore.ErrDamaged) {
		t.Errorf("CheckBackup of a current generation: %v, want damage", err)
	}
}

func copyToTempDir(t *testing.T, dir string) string {
	to := t.TempDir()
	copyDir(t, dir, to)
	return to
}

func TestShredOverwritesOnlyItsOwnBytesOfALargeFile(t *testing.T) {
	t.Parallel()
	l := startProtectedLedger(t, t.TempDir())
	all := l.chargeMany("step", 25)
	ciphertext, file := l.stopAndReadCiphertext(all[24]), filepath.Join(l.backup, backupstore.PayloadsFile)
	l.Start()
	l.BackUp()
	before := readTree(t, l.backup)[file]
	old, err := os.Stat(file)
	testnode.Must(t, err)
	testnode.Must(t, os.WriteFile(file+".damaged-1", slices.Concat([]byte("damage\n"), before[:len(before)-10]), 0o600))
	l.shred(all[24])
	l.BackUp()
	after, others := readTree(t, l.backup)[file], bytes.LastIndex(before, []byte(`"data":"`))
	if now, _ := os.Stat(file); !os.SameFile(old, now) || len(after) != len(before) || !bytes.Equal(after[:others], before[:others]) {
		t.Error("the file has been rewritten, want only the last line's data changed")
	}
	if got := findText(readTree(t, l.backup), ciphertext); got != nil {
		t.Errorf("the payload is in %v, want no file", got)
	}
	l.charge("later")
	l.Restart()
	want := l.stopAndReadPayloads()
	r := newRestoreTarget(t, l.Fixture, false)
	r.mustRestore(l.backup)
	r.wantPayloads(want)
}

// readFirstMessage returns the start of the oldest ciphertext on the subjects that match a filter.
func readFirstMessage(r *testnode.Fixture, name, filter string) (text string, seq uint64) {
	r.WithStore(func(js jetstream.JetStream) {
		stream, err := js.Stream(r.Context(), name)
		testnode.Must(r, err)
		m, err := stream.GetMsg(r.Context(), 1, jetstream.WithGetMsgSubject(filter))
		testnode.Must(r, err)
		text, seq = string(m.Data[:60]), m.Sequence
	})
	return text, seq
}

// A plain deletion leaves what a crash inside the server leaves, in the open block or in a closed one.
func TestShredErasesWhatWasOnlyDeleted(t *testing.T) {
	t.Parallel()
	for _, steps := range []int{2, 9} {
		l := startProtectedLedger(t, t.TempDir())
		all := l.chargeMany("step", steps)
		want := l.stopAndReadPayloads(all[1:]...)
		ciphertext, seq := readFirstMessage(l.Fixture, wire.PayloadStream, ">")
		l.WithStore(func(js jetstream.JetStream) {
			stream, err := js.Stream(t.Context(), wire.PayloadStream)
			testnode.Must(t, err)
			testnode.Must(t, stream.DeleteMsg(t.Context(), seq))
		})
		blocks := findText(readTree(t, l.OpenHome().NATSDir()), ciphertext)
		if len(blocks) != 1 {
			t.Fatalf("the deleted payload is in %v, want one block", blocks)
		}
		testnode.Must(t, os.WriteFile(blocks[0]+".tmp", []byte(ciphertext), 0o600))
		l.Start()
		l.shred(all[0])
		if got := findText(readTree(t, l.Dir), ciphertext); got != nil {
			t.Errorf("with %d payloads, the shredded one is in %v, want no file", steps, got)
		}
		later := l.charge("later")
		got := l.stopAndReadPayloads()
		l.Start()
		if maps.Copy(want, l.stopAndReadPayloads(later)); len(got) != steps || !maps.Equal(got, want) {
			t.Errorf("the store has %d payloads, want the %d others unchanged", len(got), steps)
		}
	}
}

// A named pipe in the place of the block's new file stops the server after it has recorded the deletion.
func TestRepeatFinishesShredAfterKill(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	for _, stream := range []string{wire.ResponseStream, wire.PayloadStream} {
		l := startProtectedLedger(t, t.TempDir(), "timeout: 60s", "timeout: 60s\nreturn_response: true")
		shred := wire.EffectReasonRequest{EffectID: l.chargeMany("step", 2)[0].EffectID}
		l.Stop()
		payload, _ := readFirstMessage(l.Fixture, wire.PayloadStream, ">")
		response, _ := readFirstMessage(l.Fixture, wire.ResponseStream, fmt.Sprint(wire.PayloadPrefix, "main.response.", shred.EffectID))
		interrupted := map[string]string{wire.ResponseStream: response, wire.PayloadStream: payload}[stream]
		block := findText(readTree(t, l.OpenHome().NATSDir()), interrupted)[0]

		p := l.Serve("--console", "off")
		testnode.Must(t, syscall.Mkfifo(block+".tmp", 0o600))
		ctx, cancel := context.WithCancel(t.Context())
		operator, replied := p.ConnectAsUser(t, l.Fixture, "operator"), make(chan error)
		go func() { _, err := operator.Shred(ctx, shred); replied <- err }()
		testnode.Eventually(t, "the server has recorded the deletion", func() bool {
			text, _ := os.ReadFile(block)
			return text[len(text)-30+11] == 0x40 // the last record is a tombstone
		})
		p.Kill()
		cancel()
		operator.Close()
		testnode.Must(t, os.Remove(block+".tmp"))
		if err := <-replied; err == nil || testnode.CountEvents(l.ReadStoredLog(), events.TypePayloadShredded, shred.EffectID) > 0 {
			t.Fatalf("%s: error = %v, want a failure and no record", stream, err)
		}
		if findText(readTree(t, filepath.Dir(block)), interrupted) == nil {
			t.Fatalf("%s: the ciphertext is gone, want the kill to have left it", stream)
		}

		l.Start()
		l.shred(wire.Effect{EffectID: shred.EffectID})
		l.BackUp()
		files := readTree(t, l.Dir)
		maps.Copy(files, readTree(t, l.backup))
		if got := slices.Concat(findText(files, payload), findText(files, response)); got != nil {
			t.Errorf("%s: ciphertext is in %s, want no file", stream, strings.Join(got, ", "))
		}
	}
}
