package operation

import (
	"strings"
	"sync"
)

// This file keeps the unsafe rules of a closed or retired version from settling its remaining effects (invariant O19).
// Such a version can no longer be corrected, and nothing reports it. The log then shows only that no rule has matched,
// so a replay does not depend on the checks.

// unsafeRules holds the danger of each rule for which a new version would be refused.
type unsafeRules struct {
	once   sync.Once
	byName map[string]string
}

// dangerOf describes the error of the named rule that `because` does not lift, or returns "".
func (c *Contract) dangerOf(rule string) string {
	c.unsafe.once.Do(func() {
		x, samples := newExaminer(c)
		x.findRefusals(samples)
		c.unsafe.byName = map[string]string{}
		for _, d := range x.out.Doubts {
			if list, key, isRule := strings.Cut(d.Key, "]."); isRule && !d.Warning && (d.Hazard != "" || key == "when") {
				c.unsafe.byName[list+"]"] = d.Says
			}
		}
	})
	return c.unsafe.byName[rule]
}

// distrust returns a verdict as it is, unless it comes from an unsafe rule of a closed version.
func (c *Contract) distrust(verdict Verdict, isMatch bool, in Input) (Verdict, bool) {
	if !isMatch || !in.IsClosed || c.dangerOf(verdict.Rule) == "" {
		return verdict, isMatch
	}
	return Verdict{Distrusted: true, Incomplete: verdict.Rule + " matches, but proves nothing, because its version no longer takes new steps and " +
		"the rule is unsafe: " + c.dangerOf(verdict.Rule) + "; check the service's records, and record what they show with effectd settle"}, false
}
