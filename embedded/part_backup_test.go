package embedded

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/effectd/effectd/embedded/internal/monitor"
	"github.com/effectd/effectd/embedded/internal/site"
	"github.com/effectd/effectd/events/archive"
	"github.com/effectd/effectd/events/wire"
)

// No matter how the backup directory is damaged between two updates, the second update produces a
// complete backup.
func TestBackupRepairsItsFiles(t *testing.T) {
	t.Parallel()
	n, _ := startLeader(t, initLedgerDir(t))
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
		return &backup{dir: filepath.Join(t.TempDir(), "backup"), logger: n.logger, log: n.store.log, js: n.js, state: n.ledger.State}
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
		"payloads are truncated": edit(site.BackupPayloadsFile, halve),
		"payloads have zeros":    edit(site.BackupPayloadsFile, zero),
		"log is truncated":       edit(site.BackupLogFile, halve),
		"log has zeros":          edit(site.BackupLogFile, zero),
		"requests are replaced":  edit(site.BackupRequestsFile, func([]byte) []byte { return []byte("{}\n") }),
	} {
		b, want := newBackup(), newBackup()
		sealAndWrite(b)
		damage(b)
		sealAndWrite(b)
		check(want.write(t.Context()))
		for _, file := range []string{site.BackupLogFile, site.BackupPayloadsFile, site.BackupRequestsFile} {
			if !bytes.Equal(read(b.dir, file), read(want.dir, file)) {
				t.Errorf("%s: %s differs from a new backup", name, file)
			}
		}
	}

	b := newBackup()
	check(b.write(t.Context()))
	other, _ := startLeader(t, initLedgerDir(t))
	before := read(b.dir, site.BackupRequestsFile)
	foreign := &backup{dir: b.dir, logger: n.logger, log: other.store.log, js: other.js}
	if err := foreign.write(t.Context()); err == nil || !strings.Contains(err.Error(), "different log") || !bytes.Equal(read(b.dir, site.BackupRequestsFile), before) {
		t.Errorf("a write to another ledger's backup: %v", err)
	}

	// A restore renumbers the payloads starting from 1.
	stream, err := n.js.Stream(t.Context(), wire.PayloadStream)
	check(err)
	check(n.js.DeleteStream(t.Context(), wire.PayloadStream))
	check(site.DiscardResult(n.js.CreateStream(t.Context(), stream.CachedInfo().Config)))
	sealAndWrite(&backup{dir: b.dir, logger: n.logger, log: n.store.log, js: n.js, state: n.ledger.State})
	var subjects []string
	check(site.DiscardResult(archive.ReadMessages(filepath.Join(b.dir, site.BackupPayloadsFile), func(m archive.Message) error {
		subjects = append(subjects, m.Subject)
		return nil
	})))
	if !slices.Contains(subjects, fmt.Sprintf("%smain.p%d", wire.PayloadPrefix, sealed)) {
		t.Errorf("the payload that was sealed after a restore is not in %v", subjects)
	}
}

// A backup is a problem once it has missed its interval, and not before.
func TestLateBackupIsAProblem(t *testing.T) {
	t.Parallel()
	n, _ := startLeader(t, initLedgerDir(t))
	b := &backup{dir: "elsewhere", interval: time.Hour}
	for age, want := range map[time.Duration]bool{90 * time.Minute: false, 3 * time.Hour: true} {
		written := time.Now().Add(-age)
		b.written.Store(&written)
		node := &Node{dir: n.dir, monitor: n.monitor, store: n.store, ledger: n.ledger, backup: b}
		problems := node.problems(&monitor.View{State: n.ledger.State()})
		if got := slices.ContainsFunc(problems, func(p monitor.Problem) bool { return !p.Warning && strings.Contains(p.Message, "elsewhere is late") }); got != want {
			t.Errorf("problems after %s = %+v, want a late backup: %v", age, problems, want)
		}
	}
}
