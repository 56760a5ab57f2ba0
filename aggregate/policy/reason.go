package policy

import (
	"slices"
	"strings"

	"github.com/effectd/effectd/events"
)

// Reason joins the @reason annotations of the policies with the given IDs, in the order given. It
// returns "" if none of the policies has a reason.
func (p *Policy) Reason(ids []string) string {
	var texts []string
	for _, id := range ids {
		for _, n := range p.policies {
			if text := string(n.policy.Annotations()["reason"]); string(n.id) == id && text != "" && !slices.Contains(texts, text) {
				texts = append(texts, text)
			}
		}
	}
	return strings.Join(texts, "; ")
}

// maxRefusalBytes is the maximum encoded size of a refusal's list of policy IDs and, separately, of
// its reason. The limit ensures that the refusal fits in the space that the ledger reserves for an
// effect's final event.
const maxRefusalBytes = 1024

// Refusal returns the IDs and reasons of the `forbid` policies that refuse an effect, in the form
// that is stored in the log. It returns nil if there are no such policies. The value of r.Action is
// ignored.
//
// Pass false for `approvable` if the effect can no longer be approved, for example because the
// policy has already issued a permit for it.
func (p *Policy) Refusal(r Request, approvable bool) *events.Refusal {
	var ids []string
	for _, step := range p.Steps(r) {
		switch {
		case !step.Allow:
			ids = append(ids, step.Determining...)
		case approvable || step.Action == ActionCommit:
			return nil
		}
	}
	slices.Sort(ids)
	ids = slices.Compact(ids)
	if len(ids) == 0 {
		return nil
	}
	out, size := &events.Refusal{Reason: truncateEncoded(p.Reason(ids), maxRefusalBytes)}, 0
	for _, id := range ids {
		id = truncateEncoded(id, maxErrorLength)
		size += encodedLength(id) + len(`"",`)
		if size > maxRefusalBytes {
			break
		}
		out.Policies = append(out.Policies, id)
	}
	return out
}

// truncateEncoded is like [truncate], but the limit applies to the JSON-escaped text.
func truncateEncoded(text string, limit int) string {
	size := 0
	for i, r := range text {
		size += encodedLength(string(r))
		if size > limit {
			return text[:i] + "…"
		}
	}
	return text
}

// encodedLength returns the length of text in canonical JSON, without the quotes around it.
func encodedLength(text string) int {
	length := len(text)
	for _, c := range []byte(text) {
		if strings.IndexByte("\"\\\b\f\n\r\t", c) >= 0 {
			length++
		} else if c < ' ' {
			length += len(`\u0000`) - 1
		}
	}
	return length
}

// truncate shortens text that is longer than `limit` bytes, and appends an ellipsis.
func truncate(text string, limit int) string {
	if len(text) <= limit {
		return text
	}
	return strings.ToValidUTF8(text[:limit], "") + "…"
}
