package operation

import (
	"encoding/json"
	"fmt"
	"html"
	"maps"
	"regexp"
	"slices"
	"strings"
)

// placeholderValues lists the values to try for a response field whose type is unknown. The two
// numbers, an integer and a decimal, are tried first.
var placeholderValues = []any{json.Number("20"), json.Number("20.5"), "x1", true, emptyList{}}

// emptyList is a placeholder for an empty list of search results, and is encoded as `[]` in JSON.
// It is used instead of an empty slice because slices cannot be compared with ==.
type emptyList struct{}

// MarshalJSON implements [json.Marshaler].
func (emptyList) MarshalJSON() ([]byte, error) { return []byte("[]"), nil }

func (emptyList) String() string { return "[]" }

// buildSampleResponses builds responses that contain the fields that a rule reads.
func (x *examiner) buildSampleResponses(rule *node, s sample) []Response {
	r := x.findReads(rule, s)
	statuses := r.equals[pathKey([]any{"response", "status"})]
	for _, usual := range []int64{200, 201, 404, 400, 0, 1, 500} {
		statuses = append(statuses, usual)
	}
	return r.buildResponses(placeholderValues, statuses)
}

var webhookPattern = regexp.MustCompile(`(^|[^.\w])request\.`)

// findReads returns the fields that the expressions at and below a node read. A webhook's request counts as a response.
func (x *examiner) findReads(rule *node, s sample) *readSet {
	var sources []string
	var collect func(n *node)
	collect = func(n *node) {
		if n.shape == stringNode {
			sources = append(sources, webhookPattern.ReplaceAllString(n.text, "${1}response."))
		}
		for _, f := range n.fields {
			if f.name != "outcome" && f.name != "means" {
				collect(f.value)
			}
		}
	}
	collect(rule)
	in, r := x.sampleInput(s), newReadSet()
	v := x.newScope(in)
	r.known = map[string]any{"payload": v.payload, "precondition": v.precondition,
		"idempotency_key": string(x.KeySent(in.IdempotencyKey)), "effect_id": string(in.EffectID), "provider_ref": in.ProviderRef}
	for _, source := range sources {
		r.addSource(source)
	}
	return r
}

// buildResponses builds a response for each status, and for each value of the fields whose type is unknown.
func (r *readSet) buildResponses(fillers, statuses []any) (out []Response) {
	for _, filler := range fillers {
		body, err := json.Marshal(r.sampleValue(filler, "response", "json"))
		if err != nil {
			continue
		}
		if texts := r.equals[pathKey([]any{"response", "text"})]; len(texts) > 0 {
			body = fmt.Append(nil, texts[0])
		} else if part, ok := r.hints[pathKey([]any{"response", "text"})].(string); ok && string(body) == "null" && filler == "x1" {
			body = []byte(part)
		} else if document, ok := r.sampleValue(filler, "response", "xml").(map[string]any); ok {
			body = appendXML(nil, document)
		} else if string(body) == "null" {
			body = fmt.Append(nil, filler)
		}
		headers := map[string]string{"filled-with": fmt.Sprint(filler)}
		if named, ok := r.sampleValue(filler, "response", "headers").(map[string]any); ok {
			for name, value := range named {
				headers[name] = fmt.Sprint(value)
			}
		}
		links, _ := r.sampleValue(filler, "response", "links").(map[string]any)
		for _, rel := range slices.Sorted(maps.Keys(links)) {
			headers["link"] += fmt.Sprintf("</sample>; rel=%q, ", rel)
		}
		for _, status := range statuses {
			if code, ok := status.(int64); ok {
				out = append(out, Response{Status: code, Headers: headers, Body: body})
			}
		}
	}
	return out
}

// appendXML encodes `members` as XML elements and appends them to out. It is the inverse of
// [parseXML].
func appendXML(out []byte, members map[string]any) []byte {
	for _, name := range slices.Sorted(maps.Keys(members)) {
		if strings.HasPrefix(name, "@") || name == "#text" {
			continue
		}
		items, repeated := members[name].([]any)
		if !repeated {
			items = []any{members[name]}
		}
		for _, item := range items {
			children, isMap := item.(map[string]any)
			out = append(out, "<"+name...)
			for key, value := range children {
				if attribute, ok := strings.CutPrefix(key, "@"); ok {
					out = fmt.Appendf(out, ` %s="%s"`, attribute, html.EscapeString(fmt.Sprint(value)))
				}
			}
			out = appendXML(append(out, '>'), children)
			if isMap {
				item = children["#text"]
			}
			if item != nil {
				out = append(out, html.EscapeString(fmt.Sprint(item))...)
			}
			out = append(out, "</"+name+">"...)
		}
	}
	return out
}
