package doctor

import (
	"fmt"
	"slices"

	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/aggregate/policy"
	"github.com/effectd/effectd/cmd/effectd/internal/datadir"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/embedded/rulesync"
	"github.com/effectd/effectd/events/base/hint"
)

// checkPolicyRules fails for each rule that has no effect, and warns about quorums that cannot be met.
func (doc *Doctor) checkPolicyRules(h *home.Home, p *policy.Policy, contracts []*operation.Contract) (found []Diagnosis) {
	for _, f := range p.IneffectiveRules(rulesync.DescribeContracts(contracts)) {
		found = append(found, newFaultDiagnosis("policy", fmt.Sprintf("%s:%d: %s", h.PolicyFile(), f.Line, f.Says), "correct the rule, then run ", hint.New("policy apply", "")))
	}
	if len(found) == 0 {
		found = append(found, newOKDiagnosis("policy", h.PolicyFile()))
	}
	for _, w := range datadir.AnnotationWarnings(h, h.PolicyFile(), p, doc.Now()) {
		if !slices.ContainsFunc(found, func(d Diagnosis) bool { return d.Says == w }) {
			found = append(found, newWarningDiagnosis("policy", w, ""))
		}
	}
	return found
}
