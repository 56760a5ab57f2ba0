package node

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/effectd/effectd/aggregate/words"
	"github.com/effectd/effectd/cmd/effectd/internal/cli"
	"github.com/effectd/effectd/cmd/effectd/internal/display"
	"github.com/effectd/effectd/cmd/effectd/internal/view"
	"github.com/effectd/effectd/embedded/offline"
	"github.com/effectd/effectd/events"
)

// printConfirmPlaceResult shows the blocked operations, and what the confirmation changes.
func printConfirmPlaceResult(p *cli.Page, r *confirmPlaceResult, now time.Time) {
	printBlocked(p, r)
	if r.Confirmed {
		p.Line("Confirmed: this is the ledger's location.")
	} else {
		printPlaceReview(p, r, now)
	}
	printRuleDifferences(p, r)
	if r.HistoryMissing {
		printGap(p, r)
	}
	if r.HeadKey != "" {
		p.Line("New key in keys/heads.key, for auditors, witnesses and other nodes: " + r.HeadKey)
	}
	switch {
	case r.OwnBackup && r.BackupTaken:
		p.Line("This ledger has its own backup, and may now write to archive.dir. The original must stop only if it uses that archive, or gets the same requests.")
	case r.OwnBackup:
		p.Line("This ledger has its own backup. It archives nothing; if it needs to, see effectd archive status.")
	case r.BackupTaken:
		p.Line("This ledger has taken the original's backup and archive. Stop the original, which can still send.")
	case r.BackupWithheld:
		p.Line("Warning: this ledger has no backup. To take the original's, add --take-backup, which stops the original. " +
			"A separate ledger needs its own \"backup\" in effectd.yaml.")
	case r.SharedBackup != "":
		p.Line("If this is a copy, writing to the backup in " + r.SharedBackup + " stops the original. A separate ledger needs its own backup.")
	case r.HistoryMissing:
		p.Line("Run no other copy of this ledger.")
	}
	printSentKeys(p, r)
	if len(r.allowed) > 0 {
		verb := "would accept"
		if r.Confirmed {
			verb = "accept"
		}
		p.Line("These operations " + verb + " new effects because you allowed them: " + strings.Join(r.allowed, ", ") + ".")
	}
}

// printPlaceReview shows the last state recorded in this copy of the ledger, and explains what could
// happen if later entries are missing from its log.
func printPlaceReview(p *cli.Page, r *confirmPlaceResult, now time.Time) {
	p.Line("")
	p.Field("place", r.Place)
	p.Field("log ends", r.Position.String()+", "+r.clock.WallTime(events.InstantOf(now)).Time().Format(time.RFC3339))
	if r.HistoryMissing {
		p.Field("gap began", display.Time(r.Since))
	}
	view.PrintUsersAndTasks(p, r.Users, r.Tasks, now)
	p.Line("")
	p.Line("Policy:")
	for line := range strings.Lines(r.Policy) {
		if text := strings.TrimSpace(line); text != "" && !strings.HasPrefix(text, "//") {
			p.Line("  " + strings.TrimRight(line, "\n"))
		}
	}
	p.Line("")
	p.Line("This is the ledger's state as of the last entry in the log. If you changed any users, tasks or policies after that entry, apply " +
		"those changes again.")
	if r.Reason != "" {
		p.Line("Confirmation is required because " + r.Reason + ".")
	}
	if !r.HistoryMissing {
		return
	}
	queued := "Any requests in the queue"
	if r.RestoredRequests > 0 {
		queued = words.Count(r.RestoredRequests, "request", "requests") + " from the backup, and any in the queue,"
	}
	p.Line(queued + " will be decided again. A request that was denied in the missing period may then be sent, which is a duplicate " +
		"if its producer has since used another step for the same action.")
	p.Line("All other data in the missing entries is also lost, including business keys, limit usage, pauses, task amendments and " +
		"token revocations. As a result, the ledger may accept effects that a limit or a business key would otherwise have blocked. " +
		"Reapply any pauses, amendments and revocations that you still need.")
	p.Line(describeReadersStep(r.Resumption.LogFormat))
}

func printGap(p *cli.Page, r *confirmPlaceResult) {
	p.Line("The log may be missing effects after " + display.Time(r.Since) + ". Check each service.")
	if r.SinceIsUncertain {
		p.Line("That time may come from a wrong clock. Check everything after the last action that both the service and the log have.")
	}
	if r.Unknown > 0 {
		p.Line(words.Count(r.Unknown, "open effect becomes", "open effects become") + " unknown, and will not be sent.")
	}
	if !r.Confirmed {
		return
	}
	if r.RestoredRequests > 0 {
		p.Line(words.Count(r.RestoredRequests, "request", "requests") + " from the backup will be decided again.")
	}
	if !r.hasFinalSteps() {
		p.Line("Reapply later pauses, revocations and changes to users, budgets and policy (see --show).")
		p.Line("Tell the log's readers.")
	}
}

// printBlocked shows the operations that refuse new effects after the confirmation, or will.
func printBlocked(p *cli.Page, r *confirmPlaceResult) {
	var names []string
	for _, name := range r.Refused {
		names = append(names, string(name))
	}
	switch {
	case len(names) > 0:
		p.Line("Still blocked: " + strings.Join(names, ", ") + ".")
	case r.Confirmed:
		p.Line("No operation is blocked now.")
	default:
		p.Line("No operation would be blocked after this confirmation.")
	}
	for _, name := range slices.Sorted(maps.Keys(r.Until)) {
		p.Line("Operation " + string(name) + " accepts new effects only until " + display.Time(r.Until[name]) + ".")
	}
}

// hasFinalSteps reports whether the command has ended the confirmations of a ledger that replaces its
// original. A drill or a separate ledger must not be told to repeat the producers' requests.
func (r *confirmPlaceResult) hasFinalSteps() bool {
	followsGap := r.HistoryMissing || len(r.AlreadySent) > 0
	return r.Confirmed && followsGap && !r.BackupWithheld && len(r.Resumption.Blocked) == 0
}

// printNextSteps shows the command that unblocks the next operation, or else the steps after that.
func printNextSteps(r *confirmPlaceResult, steps *restoreSteps) {
	p := steps.page
	if r.hasFinalSteps() {
		p.Line("The remaining steps are:")
		steps.addSecrets()
		steps.addResumption(r.isRunning)
		return
	}
	if r.HistoryMissing && steps.LogFormat < formatWithGapPayments {
		p.Line("Before the producers start, run: effectd ledger upgrade" + steps.dataFlag())
	}
	if len(steps.Blocked) == 0 {
		return
	}
	next := "Next: "
	if len(steps.Blocked) > 1 {
		next = "Next, for each operation: "
	}
	p.Line(next + allowCommands(r.command, "", steps.Blocked)[0])
	p.Line(sentKeysNote)
}

// printSentKeys shows the result of --already-sent and --not-sent.
func printSentKeys(p *cli.Page, r *confirmPlaceResult) {
	verb := "recorded"
	if !r.Confirmed || r.KeysPending {
		verb = "to record"
	}
	for _, s := range r.AlreadySent {
		p.Line(fmt.Sprintf("Operation %s: the file has %s, and %s that the log knows; %s %s as already sent.",
			s.Operation, words.Count(s.New, "new key", "new keys"), words.Number(int64(s.Known)), words.Count(s.Recorded, "key", "keys"), verb))
		if s.Ambiguous > 0 {
			p.Line(words.Count(s.Ambiguous, "key has", "keys have") + " a separator or a % that may be part of a value, as in \"Nord A/S/7\". " +
				"Every reading is refused, and counts as one key here.")
		}
		if s.Skipped > 0 {
			p.Line("Skipped " + words.Count(s.Skipped, "line", "lines") + " without a key of this operation, starting with " + s.FirstSkipped + ".")
		}
		if s.KeysLapse {
			p.Line("Warning: business keys lapse after the operation's \"within\", and a repeated step is then sent again. " +
				"To stop those steps forever, also pass the idempotency keys.")
		}
		if s.LacksBusinessKeys {
			p.Line("Warning: before the producers resume, make sure that you have passed every business key. Otherwise, a step that was declined or refused " +
				"during the gap can repeat an action that another step performed.")
		}
		if s.LacksBusinessKeys || s.LacksIdempotencyKeys {
			p.Line("Until a file has both kinds of keys for each action, only an operator can continue a step from before the gap.")
		}
	}
	if len(r.removed) > 0 {
		heading := "Not sent after all: "
		if !r.Confirmed {
			heading = "To remove as not sent: "
		}
		p.Line(heading + strings.Join(r.removed, ", ") + ". That changes no effect, so settle any that is unknown. " +
			"To see how a step's action can be requested again, run: effectd get EFFECT")
	}
	if len(r.AlsoRemoved) > 0 {
		p.Line("Warning: this also frees the other readings " + strings.Join(r.AlsoRemoved, ", ") + ", in which %2f stands for a / inside a value. " +
			"Check them in the service's records too, and list any that was sent with --allow and --already-sent.")
	}
	if r.KeysPending && r.isExternal {
		p.Line("The keys are not in the log yet. The node of this data directory logs them, and allows their operations, when it next becomes the leader. " +
			"If it starts as a standby, run effectd ledger confirm-place again.")
	} else if r.KeysPending {
		p.Line("The node logs the keys before it allows their operations.")
	}
}

// printRuleDifferences shows the configuration files that differ from the log, and which side holds.
func printRuleDifferences(p *cli.Page, r *confirmPlaceResult) {
	for _, d := range r.Differences {
		switch {
		case d.ByRevision && d.Outdated:
			p.Line(d.File + " differs from the log, but the revision in effectd.yaml has not been raised, so the log's rules hold. Loading it would have removed (-) and added (+):")
		case d.ByRevision:
			p.Line(d.File + " belongs to a newer revision, so the node loads it if all files are valid, regardless of --rules. That removes (-) and adds (+):")
		case d.Outdated:
			p.Line(d.File + " is outdated, so the log's rules hold. Loading it would have removed (-) and added (+):")
		case r.rules == offline.RulesFromLog:
			p.Line(d.File + " differs from the log, and the log's rules hold. Loading it would have removed (-) and added (+):")
		case r.rules == offline.RulesFromFiles:
			p.Line(d.File + " differs from the log, and the node loads it. That removes (-) and adds (+):")
		default:
			p.Line(d.File + " differs from the log, so confirming requires --rules log or --rules files. Loading it would remove (-) and add (+):")
		}
		for line := range strings.SplitSeq(d.Change, "\n") {
			p.Line("  " + line)
		}
	}
}
