// Package doctor checks a data directory and its node, and suggests what to do about each problem
// that it finds. The checks never modify the ledger or its configuration.
package doctor

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/events/natsconn"
	"github.com/effectd/effectd/events/wire"
)

// A Doctor checks one data directory.
type Doctor struct {
	Data   string
	Config string // the configuration directory, if different from Data
	Anchor string // the anchor directory, if outside Data
	Backup string // overrides the setting "backup"
	// NATS is the URL of the external servers, and NKey is the ledger's key file for connecting to
	// them. Both default to the running node's, and NKey otherwise to keys/ledger.nk.
	NATS, NKey string
	Settings   natsconn.Settings // overrides the running node's settings
	Monitors   []string          // URLs of the servers' monitoring endpoints
	Replicas   bool              // read every entry from each server, even if the log is large
	Now        func() time.Time
	Getenv     func(name string) string
}

// A Verdict is the severity of a diagnosis.
type Verdict string

// The possible verdicts, from least to most severe.
const (
	OK      Verdict = "ok"
	Warning Verdict = "warning"
	Fault   Verdict = "fault"
)

// A Diagnosis is the result of one check.
type Diagnosis struct {
	Check   string  `json:"check"`
	Verdict Verdict `json:"verdict"`
	Says    string  `json:"says"`
	Do      string  `json:"do,omitzero"` // what the user should do next
	// Cause and Remedy are those of the verdict, if the node does not write.
	Cause  wire.Cause `json:"cause,omitzero"`
	Remedy string     `json:"remedy,omitzero"`
	// Unavailable is set if the fault makes the ledger unreachable or untrusted.
	Unavailable bool `json:"-"`

	// isCertificateWarning is set if the node's certificate expires soon. Two checks can find that.
	isCertificateWarning bool
	// next is set if Do was composed from commands. It is a pointer, so that diagnoses can be compared.
	next *nextStep
}

func newOKDiagnosis(check, message string) Diagnosis {
	return Diagnosis{Check: check, Verdict: OK, Says: message}
}

func newWarningDiagnosis(check, message string, next ...any) Diagnosis {
	d := Diagnosis{Check: check, Verdict: Warning, Says: message}
	d.setNext(next...)
	return d
}

func newFaultDiagnosis(check, message string, next ...any) Diagnosis {
	d := Diagnosis{Check: check, Verdict: Fault, Says: message}
	d.setNext(next...)
	return d
}

// newUnavailableDiagnosis returns a fault that makes the ledger unreachable or untrusted.
func newUnavailableDiagnosis(check, message string, next ...any) Diagnosis {
	d := newFaultDiagnosis(check, message, next...)
	d.Unavailable = true
	return d
}

// Examine runs every check that applies to the directory, in order.
func (doc *Doctor) Examine(ctx context.Context) []Diagnosis {
	all := doc.runChecks(ctx)
	silent := slices.IndexFunc(all, func(d Diagnosis) bool { return d.Check == "node" && d.Unavailable })
	if silent >= 0 && slices.ContainsFunc(all, func(d Diagnosis) bool { return d.Check == importsCheck }) {
		all[silent].setNext("first see the fault of the imports below")
	}
	all = dropRepeatedCertificateWarning(all)
	verdict := slices.IndexFunc(all, func(d Diagnosis) bool { return d.Cause != "" })
	store := slices.IndexFunc(all, func(d Diagnosis) bool { return d.Check == "store" && d.Verdict == Fault })
	if verdict < 0 || store < 0 {
		return all
	}
	// The verdict has more evidence than the check of the store's files, so only its remedy is shown.
	all[store].setNext("see the fault of the ledger below")
	if home.Unlocked(doc.Data) == nil { // scripts know a stopped node's missing files as an ordinary fault
		all[verdict].Unavailable = false
	}
	return all
}

func (doc *Doctor) runChecks(ctx context.Context) []Diagnosis {
	h, d := doc.checkDirectory()
	if h == nil {
		return []Diagnosis{d}
	}
	all := []Diagnosis{d}
	wasKilled := hasKilledNode(h) // a check that reads the log removes the evidence
	cfg, d := checkConfig(h)
	// A node that shares or has fetched the user list usually has no user's key.
	if tenants := doc.listTenants(h); !h.HoldsFiles() || (h.HasUsersInConfig() || h.Joined()) && len(tenants) > 0 && tenants[0].operator == "" {
		return slices.Concat(append(all, d, doc.checkStore(h)), checkOutsideMark(h, cfg), doc.checkJoinedNode(ctx, h, cfg), doc.checkServers(ctx, h))
	}
	all = append(all, d, checkKeys(h), checkUsers(h), doc.checkStore(h), checkDisk(h, cfg))
	all = slices.Concat(all, checkOutsideMark(h, cfg), doc.checkUserKeys(h, cfg), doc.checkPlaceSetting(h, cfg), checkReceivers(h, cfg))
	all = append(all, checkTLS(h, cfg.TLS, doc.Now())...)
	contracts, found := doc.checkOperations(ctx, h)
	approvers := doc.newApproverCheck(h)
	all = slices.Concat(all, found, doc.checkBusinessKeys(ctx, h, contracts), doc.checkPolicyFile(h, contracts), approvers.checkKeys(h, contracts))
	all = append(all, checkAuditors(h, approvers.policy, contracts)...)
	all = append(all, doc.checkSecrets(h, contracts)...)
	all = slices.Concat(all, checkPrograms(contracts), checkGuardFiles(ctx, h, approvers.policy, contracts))
	all = append(all, checkOutdatedExamples(h, contracts)...)
	running := doc.checkNode(ctx, h, contracts, wasKilled)
	if own := checkPublishedVerdict(h); own != nil {
		running = append(slices.DeleteFunc(running, func(d Diagnosis) bool { return d.Check == "ledger" }), own...)
	}
	// A running node reports low disk space itself, so drop the duplicate diagnosis.
	if slices.ContainsFunc(running, func(d Diagnosis) bool { return d.Check == "node" && d.Verdict == OK }) {
		all = slices.DeleteFunc(all, func(d Diagnosis) bool { return d.Check == "disk" && d.Verdict != OK })
	}
	return slices.Concat(all, withoutRepeatedFaults(running, found), doc.checkServers(ctx, h))
}

// withoutRepeatedFaults removes the faults of the operation files from the node's diagnoses. The node
// joins all problems of its configuration in one message.
func withoutRepeatedFaults(running, operations []Diagnosis) (kept []Diagnosis) {
	for _, d := range running {
		says := d.Says
		for _, o := range operations {
			if o.Verdict == Fault && d.Check == "ledger" {
				says = strings.ReplaceAll(says, "; "+o.Says, "")
				says = strings.ReplaceAll(says, o.Says+"; ", "")
			}
		}
		// At most the node's name precedes its only problem.
		isRepeat := func(o Diagnosis) bool {
			return o.Verdict == Fault && d.Check == "ledger" && strings.HasSuffix(says, o.Says)
		}
		d.Says = says
		if !slices.ContainsFunc(operations, isRepeat) {
			kept = append(kept, d)
		}
	}
	return kept
}
