package rulesync

import (
	"slices"

	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/aggregate/policy"
)

// DescribeContracts returns the arguments of [policy.Policy.Warnings] and [policy.Policy.IneffectiveRules].
func DescribeContracts(contracts []*operation.Contract) ([]policy.Operation, []policy.Payload) {
	payloads := make([]policy.Payload, len(contracts))
	for i, c := range contracts {
		payloads[i] = c
	}
	return policyVocabulary(contracts), payloads
}

// checkPolicyRules rejects a changed policy that has an ineffective rule. For an unchanged one, it only
// logs a warning, so that a policy in the log cannot prevent a start.
func (s *Syncer) checkPolicyRules(proposed proposal, file source) error {
	p, err := policy.Parse(proposed.policy, nil)
	if err != nil {
		return err
	}
	contracts := slices.Clone(proposed.contracts)
	for _, o := range s.cfg.Ledger.State().Operations() {
		contracts = append(contracts, o.Contract)
	}
	faults := p.IneffectiveRules(DescribeContracts(contracts))
	if len(faults) > 0 && file.isChanged() {
		return faults.In(file.file)
	}
	if len(faults) > 0 {
		s.cfg.Logger.Warn("possible mistake in the policy", "warning", faults.In(file.file).Error())
	}
	return nil
}
