package safeguard_test

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/embedded/internal/backupstore"
	"github.com/effectd/effectd/embedded/internal/safeguard"
	"github.com/effectd/effectd/embedded/internal/testnode"
	"github.com/effectd/effectd/embedded/site"
	"github.com/effectd/effectd/events/archive"
	"github.com/effectd/effectd/events/eventlog"
	"github.com/effectd/effectd/events/wire"
)

// A stoppedLedger has the streams that a node has left behind.
type stoppedLedger struct {
	js    jetstream.JetStream
	log   *eventlog.Stream
	state *aggregate.State
}

func newStoppedLedger(t *testing.T) stoppedLedger {
	r := testnode.Start(t, testnode.NewService(t))
	r.Stop()
	x := r.SwitchToExternalServer()
	log := x.AttachLog(r.OpenHome().LedgerID())
	return stoppedLedger{x.Connect(), log, testnode.FoldAndCheck(t, testnode.ReadAll(t, log))}
}

type backup struct {
	dir   string
	write func(context.Context) error
}

func (l stoppedLedger) newBackup(dir string) *backup {
	return &backup{dir, safeguard.NewUnguardedWriter(dir, l.log, l.js, l.state, nil)}
}

// No matter how the backup directory is damaged between two updates, the second update produces a
// complete backup.
func TestBackupRepairsItsFiles(t *testing.T) {
	t.Parallel()
	n := newStoppedLedger(t)
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	read := func(dir, name string) []byte {
		t.Helper()
		text, err := os.ReadFile(filepath.Join(dir, name))
		check(err)
		return text
	}
	newBackup := func() *backup {
		return n.newBackup(filepath.Join(t.TempDir(), "backup"))
	}
	sealed := 0
	sealAndWrite := func(b *backup) {
		t.Helper()
		sealed++
		check(site.DiscardResult(n.js.Publish(t.Context(), fmt.Sprintf("%smain.p%d", wire.PayloadPrefix, sealed), []byte("sealed"))))
		check(b.write(t.Context()))
	}
	edit := func(name string, change func([]byte) []byte) func(*backup) {
		// Replace the file instead of editing it in place, because modification times may be too
		// coarse to reveal an edit.
		return func(b *backup) {
			path := filepath.Join(b.dir, name)
			check(os.WriteFile(path+".edited", change(read(b.dir, name)), 0o600))
			check(os.Rename(path+".edited", path))
		}
	}
	zero := func(text []byte) []byte { clear(text[20:40]); return text }
	halve := func(text []byte) []byte { return text[:len(text)/2] }

	for name, damage := range map[string]func(*backup){
		"directory is removed": func(b *backup) { check(os.RemoveAll(b.dir)) },
		"directory disappears and returns": func(b *backup) {
			check(os.Rename(b.dir, b.dir+".away"))
			sealAndWrite(b)
			check(os.RemoveAll(b.dir))
			check(os.Rename(b.dir+".away", b.dir))
		},
		"payloads are truncated": edit(backupstore.PayloadsFile, halve),
		"payloads have zeros":    edit(backupstore.PayloadsFile, zero),
		"log is truncated":       edit(backupstore.LogFile, halve),
		"log has zeros":          edit(backupstore.LogFile, zero),
		"requests are replaced":  edit(backupstore.RequestsFile, func([]byte) []byte { return []byte("{}\n") }),
	} {
		b, want := newBackup(), newBackup()
		sealAndWrite(b)
		damage(b)
		sealAndWrite(b)
		check(want.write(t.Context()))
		for _, file := range []string{backupstore.LogFile, backupstore.PayloadsFile, backupstore.RequestsFile} {
			if !bytes.Equal(read(b.dir, file), read(want.dir, file)) {
				t.Errorf("%s: %s differs from a new backup", name, file)
			}
		}
	}

	b := newBackup()
	check(b.write(t.Context()))
	other := newStoppedLedger(t)
	before := read(b.dir, backupstore.RequestsFile)
	foreign := other.newBackup(b.dir)
	if err := foreign.write(t.Context()); err == nil || !strings.Contains(err.Error(), "different log") || !bytes.Equal(read(b.dir, backupstore.RequestsFile), before) {
		t.Errorf("a write to another ledger's backup: %v", err)
	}

	// A restore renumbers the payloads starting from 1.
	stream, err := n.js.Stream(t.Context(), wire.PayloadStream)
	check(err)
	check(n.js.DeleteStream(t.Context(), wire.PayloadStream))
	check(site.DiscardResult(n.js.CreateStream(t.Context(), stream.CachedInfo().Config)))
	sealAndWrite(n.newBackup(b.dir))
	var subjects []string
	check(site.DiscardResult(archive.ReadMessages(filepath.Join(b.dir, backupstore.PayloadsFile), func(m archive.Message) error {
		subjects = append(subjects, m.Subject)
		return nil
	})))
	if !slices.Contains(subjects, fmt.Sprintf("%smain.p%d", wire.PayloadPrefix, sealed)) {
		t.Errorf("the payload that was sealed after a restore is not in %v", subjects)
	}
}
