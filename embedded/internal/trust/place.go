package trust

import (
	"errors"
	"fmt"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/words"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/embedded/internal/site"
)

// CheckLocation determines whether the directory has been moved or copied. It returns an error if
// the ledger has moved out of this directory. A directory that was moved or copied here is served
// read-only until the owner confirms its location.
func CheckLocation(d *site.Directory) error {
	recorded, current, mismatch, err := d.Home.Place(d.Config)
	if err != nil {
		return err
	}
	moved, err := d.Home.Moved()
	switch {
	case err != nil:
		return err
	case mismatch != "":
		d.Mismatch, d.CanSetPlace = mismatch, recorded.Namable(current)
		return nil
	case moved != nil && current.Confirmed == nil:
		return fmt.Errorf("%s: %w", d.Home.Dir(), moved)
	case moved != nil:
		if err := d.Home.Arrived(); err != nil {
			return err
		}
	}
	if d.Options.NATSURL == "" {
		if moved, err := d.Home.StoreMoved(); err != nil || moved != nil {
			return errors.Join(err, newStoreMovedError(d.Home, moved))
		}
	}
	if recorded.Same(current) {
		return nil
	}
	return d.Home.Settle(d.Config, current.Confirmed)
}

// CheckPlaceAgainstLog checks the data directory against the head of a trusted log. It returns a
// non-nil `unconfirmed` error if writes must be blocked until the owner runs `effectd ledger
// confirm-place`.
func CheckPlaceAgainstLog(d *site.Directory, head aggregate.Head, shared bool) (unconfirmed, err error) {
	if err = detectRollback(d, head, shared); err == nil && shared {
		err = d.Home.NoteElsewhere()
	}
	if err != nil {
		return nil, err
	}
	unconfirmed = unconfirmedError(d, head)
	d.NeedsConfirmation = unconfirmed != nil
	return unconfirmed, nil
}

// detectRollback checks whether the data directory has been overwritten with an older copy of
// itself. If it has, the log ends before the last entry that the directory recorded as seen. The
// check is skipped if the log is on a shared server, because restoring the directory does not
// affect such a log.
func detectRollback(d *site.Directory, head aggregate.Head, shared bool) error {
	reached, err := d.Home.Reached()
	if err != nil || reached <= head.Seq || shared {
		return err
	}
	d.Mismatch = fmt.Sprintf("an older copy was restored over this directory: the log previously reached entry %d, but the "+
		"restored log ends at entry %d", reached, head.Seq)
	if err := d.Home.Lose(d.Config, head.Time); err != nil {
		return err
	}
	return d.Home.Reach(head.Seq)
}

// DiscardLossConfirmation discards the owner's confirmation that part of the history is missing. It
// is called when another node is the leader, because the leader's log contains the complete
// history.
func DiscardLossConfirmation(d *site.Directory) error {
	_, current, mismatch, err := d.Home.Place(d.Config)
	if err != nil || mismatch != "" || current.Confirmed == nil || !current.Confirmed.HistoryMissing {
		return err
	}
	if err := d.Home.FormerHeadKey(current.Confirmed.HeadKey); err != nil {
		return err
	}
	d.Options.Logger.Info("another node is the leader and has the complete log, so no effects will be marked unknown and the " +
		"signing key will not change")
	if c := current.Confirmed; len(c.AlreadySent) > 0 { // the leader may not have these keys
		return d.Home.Settle(d.Config, &home.Confirmation{Allowed: c.Allowed, AlreadySent: c.AlreadySent})
	}
	return d.Home.Settle(d.Config, nil)
}

func newStoreMovedError(h *home.Home, m *home.Moved) error {
	if m == nil {
		return nil
	}
	return fmt.Errorf("%s: this ledger's log was moved to %s; specify that server with --nats and a key with --nkey or --creds", h.Dir(), m.To)
}

// unconfirmedError returns an error that explains why writes and sends are blocked until the owner
// confirms the ledger's location. It returns nil if no confirmation is needed.
func unconfirmedError(d *site.Directory, head aggregate.Head) error {
	reason := d.Mismatch
	if gap := head.Gap; reason == "" && gap != nil && !gap.Confirmed {
		if _, is, _, err := d.Home.Place(d.Config); err != nil || is.Confirmed != nil {
			return err
		}
		reason = "part of the ledger's history is missing"
	}
	if reason == "" {
		return nil
	}
	err := fmt.Errorf("%s; another copy of the ledger may have been used in the meantime. If you are sure that no other copy "+
		"has been used, continue with this copy by running: effectd ledger confirm-place --data %s",
		reason, words.ShellWord(d.Home.Dir()))
	if d.CanSetPlace {
		err = fmt.Errorf("%w; if this directory is not a copy (for example, if you only recreated the container), set "+
			"\"place: NAME\" in %s and restart the node", err, d.Home.ConfigFile())
	}
	return err
}

// RequireConfirmation returns an error until the owner has confirmed the location.
func RequireConfirmation(d *site.Directory) error {
	h, err := home.Open(d.Options.Data, d.Options.Config)
	if err != nil {
		return err
	}
	_, current, mismatch, err := h.Place(d.Config)
	if err == nil && (mismatch != "" || current.Confirmed == nil) {
		err = fmt.Errorf("cannot reload until the ledger's location is confirmed; run effectd ledger confirm-place --data %s", words.ShellWord(h.Dir()))
	}
	return err
}
