package doctor

import (
	"slices"
	"strings"

	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/aggregate/policy"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/hint"
)

// checkAuditors reports the auditors who can read payloads from the log even though the policy denies
// them the "observe" action. That is a fault if the policy means to hide something, and otherwise a warning.
func checkAuditors(h *home.Home, p *policy.Policy, contracts []*operation.Contract) []Diagnosis {
	users, err := h.Users()
	if p == nil || err != nil { // other checks report the errors
		return nil
	}
	var out []Diagnosis
	for _, u := range users {
		if u.Role != events.RoleAuditor || !u.ReadsLog() {
			continue
		}
		unseen, isForbidden := findUnobservableOperations(p, u, contracts)
		diagnose := newWarningDiagnosis
		if isForbidden {
			diagnose = newFaultDiagnosis
		}
		if len(unseen) > 0 {
			out = append(out, diagnose("auditor", string(events.ActorOf(u.Tenant, u.Principal))+" can read every unprotected payload in the log, even though the policy does not let this user observe these operations: "+strings.Join(unseen, ", "),
				"either set \"log: false\" for this user in "+h.UsersFile()+" or permit the \"observe\" action in the policy, then run ", hint.New("policy apply", "")))
		}
	}
	return out
}

// findUnobservableOperations returns the names of the operations that have effects the user cannot
// observe, because the policy denies the user the "observe" action for some or all of them. It also reports
// whether a `forbid` does that which is not meant to stop the operation altogether.
func findUnobservableOperations(p *policy.Policy, u events.User, contracts []*operation.Contract) (names []string, isForbidden bool) {
	for _, c := range contracts {
		known := operation.VersionsOf(contracts, c.Name)
		r := policy.Request{Action: policy.ActionObserve, Tenant: u.Tenant, Principal: u.Principal, Role: u.Role, Operation: c.Name,
			Context: policy.Context{Version: c.Version, Lacks: known.Lack, Free: known.Free}}
		observe := p.Decide(r)
		if observe.Allow {
			continue
		}
		r.Action = policy.ActionCommit
		stops := p.Decide(r).Determining
		names = append(names, string(c.Name))
		isForbidden = isForbidden || slices.ContainsFunc(observe.Determining, func(id string) bool { return !slices.Contains(stops, id) })
	}
	return names, isForbidden
}
