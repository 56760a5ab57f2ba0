package trust

import (
	"fmt"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/words"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/embedded/site"
	"github.com/effectd/effectd/events"
)

// Place is what the owner has yet to confirm about a data directory.
type Place struct {
	Gap      string // describes the missing history, if any
	Mismatch string // why the directory appears to be moved or copied, if it does
	// NameIn is the settings file, if setting `place` there would resolve the mismatch.
	NameIn string
	// Backup is the backup that another copy may use too, if any.
	Backup string

	hasOriginal     bool // a confirmation leaves the backup to the original
	isRolledBack    bool // an older copy was restored over the directory
	IsLossConfirmed bool // another node has confirmed the loss that place.json records
}

// UnconfirmedGap describes a gap that only the log records.
const UnconfirmedGap = "part of the ledger's history is missing"

// NeedsConfirmation reports whether the owner must run confirm-place.
func (p Place) NeedsConfirmation() bool { return p.Gap != "" || p.Mismatch != "" }

// ReadPlace compares a data directory with its recorded location, and with the head of its log.
func ReadPlace(d *site.Directory, head aggregate.Head) (p Place, err error) {
	recorded, current, difference, err := d.Home.Place(d.Config)
	if err != nil {
		return p, err
	}
	reached, err := d.Home.Reached()
	if err != nil {
		return p, err
	}
	p.Mismatch = difference
	if recorded.Lost != 0 {
		p.Mismatch = recorded.DescribeMove(current)
	}
	if p.Mismatch != "" && recorded.Namable(current) {
		p.NameIn = d.Home.ConfigFile()
	}
	// Restoring the directory does not affect a log on a shared server.
	isShared := d.Options.NATSURL != ""
	p.isRolledBack = !isShared && reached > head.Seq
	p.IsLossConfirmed = isShared && p.Mismatch == "" && confirmsLoss(head, recorded.Lost)
	switch {
	case p.isRolledBack:
		p.Gap = fmt.Sprintf("an older copy was restored over this directory: the log previously reached entry %d, but the "+
			"restored log ends at entry %d", reached, head.Seq)
	case recorded.Lost != 0 && !p.IsLossConfirmed:
		p.Gap = DescribeLoss(head, recorded.Lost)
	case head.Gap != nil && !head.Gap.Confirmed && current.Confirmed == nil:
		p.Gap = UnconfirmedGap
	}
	if p.NeedsConfirmation() && !isShared && !d.Config.IsRestored() {
		p.Backup, p.hasOriginal = d.Config.Backup, mayHaveOriginal(d.Home, recorded, current)
	}
	return p, nil
}

// DescribeLoss describes a gap by its start on the wall clock, which a service's records use.
func DescribeLoss(head aggregate.Head, lost events.Instant) string {
	return "the ledger's history since " + head.Clock.WallTime(lost).Time().Format(time.RFC3339) + " is missing"
}

// confirmsLoss reports whether the log has a confirmed gap that includes the given time.
func confirmsLoss(head aggregate.Head, lost events.Instant) bool {
	for gap := head.Gap; gap != nil && lost != 0; gap = gap.Before {
		if gap.Confirmed && gap.From <= lost && lost < gap.Since {
			return true
		}
	}
	return false
}

// Record brings place.json up to date with what [ReadPlace] has found. The caller must hold the
// directory's lock.
func (p Place) Record(d *site.Directory, head aggregate.Head) error {
	switch {
	case p.isRolledBack:
		if err := RecordLoss(d, head.Time); err != nil {
			return err
		}
		return d.Home.Reach(head.Seq)
	case p.IsLossConfirmed:
		if err := d.Home.UpdateRestoration(func(r *home.Restoration) { r.Confirmed = true }); err != nil {
			return err
		}
		return d.Home.Settle(d.Config, d.Home.UnloggedKeys())
	}
	return nil
}

// CheckNotLeft returns an error if the ledger has moved out of this directory, or this copy is retired.
func CheckNotLeft(d *site.Directory) error {
	_, current, mismatch, err := d.Home.Place(d.Config)
	if err != nil {
		return err
	}
	moved, err := d.Home.Moved()
	if moved == nil || mismatch != "" || current.Confirmed != nil {
		return err
	}
	return fmt.Errorf("%s: %w", d.Home.Dir(), moved)
}

// CheckNotMoved returns an error if the ledger or its log has moved out of this directory.
func CheckNotMoved(d *site.Directory) error {
	if err := CheckNotLeft(d); err != nil || d.Options.NATSURL != "" {
		return err
	}
	if _, _, mismatch, err := d.Home.Place(d.Config); err != nil || mismatch != "" {
		return err
	}
	moved, err := d.Home.StoreMoved()
	if err != nil || moved == nil {
		return err
	}
	return fmt.Errorf("%s: this ledger's log was moved to %s; specify that server with --nats and a key with --nkey or --creds", d.Home.Dir(), moved.To)
}

// CheckLocation is like [CheckNotMoved], but also records the directory's location, unless the owner
// has to confirm it.
func CheckLocation(d *site.Directory) error {
	if err := CheckNotMoved(d); err != nil {
		return err
	}
	recorded, current, mismatch, err := d.Home.Place(d.Config)
	if err != nil || mismatch != "" {
		return err
	}
	moved, err := d.Home.Moved()
	if moved != nil {
		err = d.Home.Arrived()
	}
	if err != nil || recorded.Same(current) {
		return err
	}
	return d.Home.Settle(d.Config, current.Confirmed)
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
		return d.Home.Settle(d.Config, &home.Confirmation{Allowed: c.Allowed, Lists: c.Lists, AlreadySent: c.AlreadySent})
	}
	return d.Home.Settle(d.Config, nil)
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
