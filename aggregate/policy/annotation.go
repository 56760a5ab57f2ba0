package policy

import (
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/effectd/effectd/events"
)

// knownAnnotations lists the supported annotations. An unknown name is treated as a misspelling of
// one of them if it is within the given number of edits.
var knownAnnotations = []struct {
	name  string
	edits int
}{{"approvals", 2}, {"approvers", 2}, {"reason", 1}, {"shows", 1}, {"id", 0}}

// Misspellings returns a fault for each annotation that looks like a misspelling of a known one.
// Such an annotation has no effect, although the author probably expects it to. [Parse] does not
// reject misspellings, because policies that are already in the log may contain them.
func (p *Policy) Misspellings() (faults Faults) {
	for _, n := range p.policies {
		for _, name := range slices.Sorted(maps.Keys(n.policy.Annotations())) {
			if meant := closestAnnotation(string(name)); meant != "" && meant != string(name) {
				faults.add(n.policy.Position().Line, "unknown annotation @%s has no effect; did you mean @%s?", name, meant)
			}
		}
	}
	return faults.sortByLine()
}

var (
	quorumNamePattern   = regexp.MustCompile(`(?i)approval|approver|quorum|signature|signer|reviewer`)
	groupNamePattern    = regexp.MustCompile(`(?i)approvers|(approver|approval)_?group`)
	doubtfulNamePattern = regexp.MustCompile(`(?i)approv|quorum|sign(at|er|ed|off)|review|requir|need|eyes|group|reason|show|^(min|count)`)
)

// DoubtfulAnnotations returns a fault for each unknown annotation that is not a misspelling, but
// whose name suggests that it controls something.
func (p *Policy) DoubtfulAnnotations() (warnings Faults) {
	for _, n := range p.policies {
		for _, name := range slices.Sorted(maps.Keys(n.policy.Annotations())) {
			if hint := explainAnnotation(string(name), string(n.policy.Annotations()[name])); hint != "" {
				warnings.add(n.policy.Position().Line, "unknown annotation @%s has no effect; %s", name, hint)
			}
		}
	}
	return warnings.sortByLine()
}

// explainAnnotation returns the hint for a doubtful annotation, or "" for any other.
func explainAnnotation(name, value string) string {
	_, notNumber := strconv.Atoi(value)
	switch {
	case closestAnnotation(name) != "":
		return ""
	case notNumber == nil && quorumNamePattern.MatchString(name):
		return "to set the number of approvals, use @approvals"
	case events.ValidToken(value) && groupNamePattern.MatchString(name):
		return "to choose the group that approves, use @approvers"
	case doubtfulNamePattern.MatchString(name):
		return "effectd reads only @approvals, @approvers, @reason, @shows and @id, so write a note as a // comment"
	}
	return ""
}

// closestAnnotation returns the known annotation that name most resembles, or "" if none is close.
func closestAnnotation(name string) (closest string) {
	name, least := strings.ToLower(name), len(name)
	for _, known := range knownAnnotations {
		if len(name) > len(known.name)+known.edits {
			continue
		}
		if d := editDistance(name, known.name); d <= known.edits && d < least {
			closest, least = known.name, d
		}
	}
	return closest
}

// editDistance returns the number of insertions, deletions, substitutions and swaps of adjacent
// bytes that turn a into b.
func editDistance(a, b string) int {
	d := make([][]int, len(a)+1)
	for i := range d {
		d[i] = make([]int, len(b)+1)
		for j := range d[i] {
			switch {
			case i == 0 || j == 0:
				d[i][j] = i + j
			case a[i-1] == b[j-1]:
				d[i][j] = d[i-1][j-1]
			case i > 1 && j > 1 && a[i-1] == b[j-2] && a[i-2] == b[j-1]:
				d[i][j] = 1 + min(d[i-1][j], d[i][j-1], d[i-2][j-2])
			default:
				d[i][j] = 1 + min(d[i-1][j], d[i][j-1], d[i-1][j-1])
			}
		}
	}
	return d[len(a)][len(b)]
}
