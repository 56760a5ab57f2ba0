package recoverytest

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/effectd/effectd/embedded"
	"github.com/effectd/effectd/embedded/internal/backupstore"
	"github.com/effectd/effectd/embedded/internal/testnode"
	"github.com/effectd/effectd/embedded/offline"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/archive"
)

func TestCheckOfBackupFindsLostPayloadsOfFinishedEffects(t *testing.T) {
	t.Parallel()
	l := startProtectedLedger(t, t.TempDir())
	all := l.chargeMany("step", 2)
	l.shred(all[0])
	l.BackUp()
	l.Stop()
	end, kept := testnode.FoldAndCheck(t, l.ReadStoredLog()), all[1].EffectID
	if r, err := offline.CheckBackup(t.Context(), l.backup, testRootKeys, end); err != nil || r.MissingPayloads != nil {
		t.Fatalf("CheckBackup after a shred = %+v, %v, want no missing payload", r, err)
	}
	for name, harm := range map[string]func(file string) error{
		"deleted": os.Remove,
		"emptied": func(file string) error { return os.Truncate(file, 0) },
		"altered": func(file string) error {
			var lines []archive.Message
			_, err := archive.ReadMessages(file, func(m archive.Message) error {
				m.Data = slices.Clone(m.Data)
				m.Data[len(m.Data)-1] ^= 1
				lines = append(lines, m)
				return nil
			})
			testnode.Must(t, errors.Join(err, os.Truncate(file, 0)))
			_, err = archive.AppendMessages(file, 0, lines)
			return err
		},
	} {
		backup := copyToTempDir(t, l.backup)
		testnode.Must(t, harm(filepath.Join(backup, backupstore.PayloadsFile)))
		_, err := offline.CheckBackup(t.Context(), backup, testRootKeys, end)
		errs := []error{err}
		if name != "altered" { // a spare has no key
			_, err = offline.UpdateSpare(t.Context(), embedded.Options{Data: t.TempDir()}, backup)
			errs = append(errs, err)
		}
		for _, err := range errs {
			if !errors.Is(err, backupstore.ErrDamaged) || !strings.Contains(err.Error(), "for "+string(kept)+";") {
				t.Errorf("%s: error = %v, want damage that names only %s", name, err, kept)
			}
		}
	}

	// A ledger that was restored without the payload can never back it up again.
	testnode.Must(t, os.Remove(filepath.Join(l.backup, backupstore.PayloadsFile)))
	restored := takeOver(t, l)
	restored.Stop()
	r, err := offline.CheckBackup(t.Context(), l.backup, testRootKeys, testnode.FoldAndCheck(t, restored.ReadStoredLog()))
	if err != nil || !slices.Equal(r.MissingPayloads, []events.EffectID{kept}) {
		t.Errorf("CheckBackup after a restore = %+v, %v, want only a report of %s", r, err, kept)
	}
}

func TestCheckOfBackupAcceptsExpiredPayloads(t *testing.T) {
	t.Parallel()
	l := startProtectedLedger(t, t.TempDir(), resultEdit...)
	l.expireAndRaiseKeep()
	testnode.Must(t, os.Remove(filepath.Join(l.backup, ".pruned")))
	l.Start()
	l.BackUp()
	l.Stop()
	r, err := offline.CheckBackup(t.Context(), l.backup, testRootKeys, testnode.FoldAndCheck(t, l.ReadStoredLog()))
	if err != nil || r.MissingPayloads != nil {
		t.Errorf("CheckBackup = %+v, %v, want no missing payload", r, err)
	}
}
