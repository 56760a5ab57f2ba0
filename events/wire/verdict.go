package wire

import "github.com/effectd/effectd/events"

// A Cause identifies why a node does not write or send. Later versions may add causes.
type Cause string

// The causes. Specification section 16 gives the remedy for each.
const (
	CauseCopy           Cause = "copy"            // the data directory was copied or moved
	CauseGap            Cause = "gap"             // part of the history is missing
	CauseFork           Cause = "fork"            // another copy has written to the backup
	CauseBehind         Cause = "behind"          // the log lacks an entry that a mark has recorded
	CauseDamaged        Cause = "damaged"         // the log is missing, or fails a check
	CauseMarkUnreadable Cause = "mark_unreadable" // the anchor, backup or archive cannot be read
	CauseRestoring      Cause = "restoring"       // not every node has checked a restored log
	CauseRestartNeeded  Cause = "restart_needed"  // the running node has lost something that it opened
	CauseTwin           Cause = "twin"            // another process has this node's identity
	CauseNewer          Cause = "newer"           // a newer version of effectd has written the log
	CauseOlder          Cause = "older"           // an older version of effectd runs on a log that must switch its format
)

// A Finding is one current problem of the ledger or of a node.
type Finding struct {
	// ID identifies the kind of problem. Several findings can have the same ID.
	ID       string   `json:"id"`
	Severity Severity `json:"severity"`
	Message  string   `json:"message"`
	// Remedy is the next command to run, if there is one. The message explains when to run it.
	Remedy string `json:"remedy,omitzero"`
	// Node is set if the problem concerns only that node.
	Node string `json:"node,omitzero"`
	// Tenant is set if the problem concerns only that tenant.
	Tenant events.Tenant `json:"tenant,omitzero"`
	// Advice repeats the end of the message, after "; ", if that can be shown apart as the next step.
	Advice string `json:"advice,omitzero"`
}

// A Severity tells whether a [Finding] has interrupted service.
type Severity string

// The severities.
const (
	SeverityWarning Severity = "warning"
	SeverityFault   Severity = "fault"
)
