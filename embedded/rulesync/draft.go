package rulesync

import (
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/effectd/effectd/aggregate/operation"
)

// DraftPayload begins the part of a file from `effectd dev` that determines what the log keeps. The
// list of exposed fields follows.
const DraftPayload = `# The arguments are encrypted outside the log, and approvers see all of them. The log keeps the key and the
# exposed arguments permanently. Expose one only if the policy or a business key must read it.
payload: protected
exposes: `

// EarlierDraftComment marks a list of exposed fields in which a release up to 0.10.0 has put every number
// of the first call, even that of a card.
const EarlierDraftComment = "# The log, the policy and approvers see only the key and the exposed arguments."

var (
	earlierDraftPayload = regexp.MustCompile(`(?m)^` + regexp.QuoteMeta(EarlierDraftComment) + `\r?\npayload: protected\r?\nexposes: \[.*\]`)
	commentLine         = regexp.MustCompile(`(?m)^\s*(#|//).*`)
)

// NarrowDraft replaces the list that [EarlierDraftComment] marks in `file`, the text of c. It keeps the
// fields that the file or one of the `readers`, such as the policy, refers to, and returns the others.
// A file without such a list is returned unchanged.
func NarrowDraft(c *operation.Contract, file string, readers ...string) (narrowed string, hidden []string) {
	at := earlierDraftPayload.FindStringIndex(file)
	if at == nil {
		return file, nil
	}
	before, after := file[:at[0]], file[at[1]:]
	code := commentLine.ReplaceAllString(strings.Join(slices.Concat(readers, []string{before, after}), "\n"), "")
	var kept []string
	for _, field := range c.Exposes {
		// This matches payload.f, payload.?f and payload["f"], and Cedar's "payload has f".
		if regexp.MustCompile(`payload\W+(has\W+)?` + regexp.QuoteMeta(field) + `(\W|$)`).MatchString(code) {
			kept = append(kept, strconv.Quote(field))
		} else {
			hidden = append(hidden, field)
		}
	}
	return before + DraftPayload + "[" + strings.Join(kept, ", ") + "]" + after, hidden
}
