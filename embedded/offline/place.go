package offline

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/embedded/internal/marks"
	"github.com/effectd/effectd/embedded/internal/sentkeys"
	"github.com/effectd/effectd/embedded/site"
	"github.com/effectd/effectd/embedded/trust"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/projector/anchor"
)

// PlaceOptions configures [ConfirmPlace].
type PlaceOptions struct {
	Data, Config string
	// External is true if the log is on a NATS server that all nodes share. In that case, a copy of
	// this directory cannot have a diverging log.
	External bool
	// Allow lists the operations that should accept new effects anyway, even though part of the
	// history is missing and their services do not deduplicate requests.
	Allow []events.OperationName
	Show  bool // dry run: only report what a confirmation would do
	// AlreadySent is the path of a file with the keys under which the services of the operations in
	// Allow have acted, one on each line. No effect with such a key is sent.
	AlreadySent string
	// NotSent lists keys that were recorded as already sent by mistake. A name can begin with "TENANT/".
	NotSent map[events.OperationName][]string
	// TakeBackup lets a restored or copied ledger write to the original's backup and archive.
	TakeBackup bool
	// Rules specifies whether the log ([RulesFromLog]) or the configuration files ([RulesFromFiles])
	// hold where they differ after a recovery. It does not apply to outdated files.
	Rules string
	// EachEntry calls its argument for each entry of the log, or at least for those that set the users,
	// the policy or the limits. It is used to recognize outdated files. If it is nil, every file that
	// differs requires Rules.
	EachEntry func(func(*events.Stored)) error
}

// ConfirmedPlace is the result of [ConfirmPlace].
type ConfirmedPlace struct {
	Place          string         `json:"place"`
	Reason         string         `json:"reason,omitzero"` // why a confirmation was needed
	HistoryMissing bool           `json:"history_missing"`
	Since          events.Instant `json:"since,omitzero"`
	// SinceIsUncertain is set if Since may come from a wrong clock, so that the gap may begin earlier.
	SinceIsUncertain bool `json:"since_is_uncertain,omitzero"`
	// Unknown is the number of effects that become unknown because they may have been sent.
	Unknown int `json:"unknown"`
	// RestoredRequests is the number of requests from a backup's queue that will be decided again.
	RestoredRequests int `json:"restored_requests,omitzero"`
	// Refused lists the operations that refuse new effects until they are explicitly allowed.
	Refused []events.OperationName `json:"refused,omitzero"`
	// Until maps each operation that is not in Refused to the time when it will start refusing new
	// effects. New effects are safe before then, because the operation's service can still
	// recognize duplicates of the requests that are missing from the history.
	Until map[events.OperationName]events.Instant `json:"until,omitempty"`
	// AlreadySent describes the file [PlaceOptions.AlreadySent] for each allowed operation.
	AlreadySent []sentkeys.Summary `json:"already_sent,omitzero"`
	// AlsoRemoved lists the other readings that [PlaceOptions.NotSent] removes, each as OPERATION=KEY.
	AlsoRemoved []string `json:"also_removed,omitzero"`
	// HeadKey is the ledger's new public key for signed heads. The key is replaced because the
	// previous one may have signed entries that are missing from this log.
	HeadKey string `json:"head_key,omitzero"`
	// BackupWithheld is true if a restored ledger still leaves the backup and archive to the original.
	BackupWithheld bool `json:"backup_withheld,omitzero"`
	// BackupTaken is true if this confirmation has handed them over.
	BackupTaken bool `json:"backup_taken,omitzero"`
	// OwnBackup is true if a copied or restored ledger's settings name another backup than the original's.
	OwnBackup bool `json:"own_backup,omitzero"`
	// SharedBackup is the backup that the ledger writes to after the confirmation, if an original may use it too.
	SharedBackup string `json:"shared_backup,omitzero"`
	// Differences lists the configuration files that differ from a recovered log.
	Differences []RuleDifference `json:"differences,omitzero"`

	Resumption Resumption `json:"-"`
}

// ConfirmPlace confirms that this directory contains the copy of the ledger that should be used.
// The running node, or the next node to start, writes the confirmation to the log before any other
// entry. The `end` argument must be the state after the last entry in the log.
func ConfirmPlace(o PlaceOptions, end *aggregate.State) (r ConfirmedPlace, err error) {
	h, err := home.Open(o.Data, o.Config)
	if err != nil {
		return r, err
	}
	restored, err := h.Restoration()
	switch {
	case err != nil:
		return r, err
	case restored != nil && !restored.Finished:
		return r, fmt.Errorf("%s: the restore did not finish; run effectd recover --from again", h.Dir())
	}
	isOwn := hasOwnBackup(h) // the confirmation replaces the recorded place
	if r, err = confirmLocation(h, o, end); err != nil {
		return r, err
	}
	hasOriginal := restored != nil || r.BackupWithheld
	r.OwnBackup = hasOriginal && isOwn
	r.BackupWithheld = hasOriginal && !o.TakeBackup
	if !hasOriginal || o.Show || !o.TakeBackup {
		return r, nil
	}
	r.BackupTaken = true
	return r, h.TakeBackup()
}

// hasOwnBackup reports whether the settings name a backup that is not known as the original's. It
// leaves errors to the confirmation.
func hasOwnBackup(h *home.Home) bool {
	c, err := h.LoadConfig()
	if err != nil || c.Backup == "" {
		return false
	}
	if copied, _ := trust.PlanCopy(h, c); copied != nil {
		return !slices.Contains(copied.Backups, home.AbsoluteLocation(c.Backup))
	}
	return c.IsRestored()
}

func confirmLocation(h *home.Home, o PlaceOptions, end *aggregate.State) (r ConfirmedPlace, err error) {
	c, err := h.LoadConfig()
	if err != nil {
		return r, err
	}
	recorded, current, mismatch, err := h.Place(c)
	if err != nil {
		return r, err
	}
	head := end.Head()
	if recorded.Lost != 0 {
		mismatch = trust.DescribeLoss(head, recorded.Lost)
	}
	isRolledBack := !o.External && hasUnrecordedRollback(h, head)
	if isRolledBack {
		recorded.Lost, mismatch = min(head.Time, cmp.Or(recorded.Lost, head.Time)), "an older copy was restored over this directory"
	}
	moved, err := h.Moved()
	if err != nil {
		return r, err
	}
	if moved != nil && mismatch == "" && current.Confirmed == nil {
		return r, fmt.Errorf("%s: %w", h.Dir(), moved)
	}
	// A damaged memory is reported when the node starts.
	memory, _ := marks.LoadMemory(h.Dir())
	if i := slices.IndexFunc(memory.Disputed, func(m marks.Mark) bool { return m.Time >= head.Generation() }); i >= 0 && !o.Show {
		return r, fmt.Errorf("nothing was confirmed, because the log conflicts with %s; run effectd recover first, as effectd ledger status "+
			"and effectd serve describe", memory.Disputed[i])
	}
	if waits := head.Gap != nil && !head.Gap.Confirmed; mismatch == "" && !waits && current.Confirmed == nil && len(o.Allow) == 0 && !o.changesKeys() {
		return describeConfirmation(current, "", home.Confirmation{}, end), nil
	}
	for _, name := range o.Allow {
		if end.Operation(name, 0) == nil {
			return r, fmt.Errorf("operation %s is not registered", name)
		}
	}
	confirmation := *cmp.Or(h.UnloggedKeys(), &home.Confirmation{})
	if current.Confirmed != nil && mismatch == "" {
		confirmation = *current.Confirmed
	}
	changes, summaries, alsoRemoved, err := planSentKeys(o, end, confirmation.AlreadySent, ledgerTime(head))
	if err != nil {
		return r, fmt.Errorf("nothing was confirmed or allowed: %w", err)
	}
	confirmation.Allowed = append(confirmation.Allowed, o.Allow...)
	confirmation.AlreadySent = append(confirmation.AlreadySent, changes...)
	confirmation.Lists = append(confirmation.Lists, describeLists(changes, summaries)...)
	gap, renew := head.Gap, true
	switch whole := moved.Ends(head.Seq, head.SHA256); {
	case recorded.Lost != 0 && gap != nil && !gap.Confirmed:
		confirmation.HistoryMissing, confirmation.Since = true, min(recorded.Lost, gap.From)
	case recorded.Lost != 0:
		confirmation.HistoryMissing, confirmation.Since = true, recorded.Lost
	case gap != nil && !gap.Confirmed:
		confirmation.HistoryMissing, confirmation.Since = true, gap.From
	case mismatch != "" && !whole && !o.External:
		confirmation.HistoryMissing, confirmation.Since = true, head.Time
	case mismatch != "" && !whole: // A node may still be running in the original directory.
	default:
		renew = false
	}
	r = describeConfirmation(current, mismatch, confirmation, end)
	r.AlreadySent, r.AlsoRemoved = summaries, alsoRemoved
	var copied *home.Restoration
	if confirmation.HistoryMissing && !o.External {
		if copied, err = trust.PlanCopy(h, c); err != nil {
			return r, err
		}
		r.BackupWithheld = copied != nil
		if isProtected := r.BackupWithheld || c.IsRestored(); !isProtected || o.TakeBackup {
			r.SharedBackup = c.Backup
		}
	}
	r.RestoredRequests = countRestoredRequests(h.Dir())
	if recorded.Lost != 0 || gap != nil && !gap.Confirmed && (current.Confirmed == nil || mismatch != "") {
		if r.Differences, err = reviewRules(o, end); err != nil {
			return r, err
		}
	}
	if o.Show {
		return r, nil
	}
	if copied != nil {
		if err := h.SetRestoration(*copied); err != nil {
			return r, err
		}
	}
	if err := h.UpdateRestoration(func(r *home.Restoration) { r.Confirmed = true }); err != nil {
		return r, err
	}
	if renew {
		if err := h.Renew(); err != nil {
			return r, err
		}
	}
	if confirmation.HistoryMissing && confirmation.HeadKey == "" {
		if confirmation.HeadKey, err = h.RenewHeadKey(site.Now().Wall); err != nil {
			return r, err
		}
		r.HeadKey = confirmation.HeadKey
	}
	if err := h.Settle(c, &confirmation); err != nil || !isRolledBack {
		return r, err
	}
	return r, h.Reach(head.Seq)
}

// hasUnrecordedRollback reports whether the log and the anchor were rolled back since a node last
// started in the directory. A running node's anchor is never behind the directory's mark.
func hasUnrecordedRollback(h *home.Home, head aggregate.Head) bool {
	reached, _ := h.Reached() // the node reports an error
	mark, err := anchor.Read(vfs.Default, h.AnchorDir())
	return err == nil && mark.Seq <= head.Seq && head.Seq < reached
}

func describeConfirmation(current home.Place, mismatch string, confirmation home.Confirmation, end *aggregate.State) ConfirmedPlace {
	r := ConfirmedPlace{Place: current.String(), Reason: mismatch, HistoryMissing: confirmation.HistoryMissing, Since: end.Head().Clock.WallTime(confirmation.Since)}
	r.listBlocked(confirmation, end)
	r.Resumption = describeResumption(confirmation, end)
	if !confirmation.HistoryMissing {
		return r
	}
	r.SinceIsUncertain = confirmation.Since < end.Head().Clock.Latest().At || r.Since > site.Now().Wall
	end.EachTotal(func(t *aggregate.Total) bool {
		r.Unknown += int(t.Open() - t.Unknown)
		return true
	})
	return r
}

// listBlocked fills in the operations that refuse new effects after the confirmation, or will.
func (r *ConfirmedPlace) listBlocked(confirmation home.Confirmation, end *aggregate.State) {
	r.Until = map[events.OperationName]events.Instant{}
	for _, o := range end.Operations() {
		name, until := o.Contract.Name, end.Recognized(o.Contract)
		if confirmation.HistoryMissing {
			until = end.WouldRecognize(o.Contract, confirmation.Since, nil)
		}
		if o.Retired || until == aggregate.Never || slices.Contains(confirmation.Allowed, name) {
			continue
		}
		r.Until[name] = min(cmp.Or(r.Until[name], until), until)
	}
	for name, until := range r.Until {
		r.Until[name] = end.Head().Clock.WallTime(until)
		if until <= ledgerTime(end.Head()) {
			r.Refused = append(r.Refused, name)
			delete(r.Until, name)
		}
	}
	slices.Sort(r.Refused)
}

// ledgerTime returns the time that the next entry would have.
func ledgerTime(head aggregate.Head) events.Instant {
	return max(head.Time, site.Now().Wall.Add(head.Clock.Offset()))
}
