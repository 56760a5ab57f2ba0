package importer

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
)

// defaultKeyHeader carries the key of every request that has a body.
const defaultKeyHeader = "Idempotency-Key"

// unusedKeyHeader carries the key if the service must not read it.
const unusedKeyHeader = "Effect-Key"

// A keyHeader is a header in which an endpoint takes an idempotency key.
type keyHeader struct {
	name       string
	isRequired bool
	schema     any
}

func (h keyHeader) isConventional() bool {
	return strings.EqualFold(h.name, defaultKeyHeader) || strings.EqualFold(h.name, "X-"+defaultKeyHeader)
}

// invitesRepeat reports whether every request has a header for which proxies repeat one without a body.
func (h keyHeader) invitesRepeat() bool { return h.isRequired && h.isConventional() }

// A keyFormat is a value of idempotency.format.
type keyFormat struct {
	name  string
	shape string // "x" is any hexadecimal digit, and "y" the variant of a UUID
	bits  int
}

// keyFormats starts with the default, and is ordered by strength.
var keyFormats = []keyFormat{
	{"${key}", "ek_" + strings.Repeat("x", 64), 256},
	{"${hex40}", strings.Repeat("x", 40), 160},
	{"${hex32}", strings.Repeat("x", 32), 128},
	{"${uuid4}", "xxxxxxxx-xxxx-4xxx-yxxx-xxxxxxxxxxxx", 122},
}

const (
	maxKeyPatternBytes = 1000
	maxKeySchemas      = 16
	maxSearchedBytes   = 64 << 10 // of each description (invariant I4)
)

// addKeyHeaders sends the idempotency key in the headers that the endpoint declares, in a format that
// they allow. A service may shorten any other key, and then take a new request for a repeat. Proxies repeat
// a request without a body if it has a conventional header, so such a request omits an optional one.
func (r *requestBuilder) addKeyHeaders(hasBody bool) error {
	sent := slices.DeleteFunc(r.keyHeaders, func(h keyHeader) bool { return h.isConventional() && !hasBody && !h.isRequired })
	switch format, unfit := r.selectKeyFormat(sent); {
	case unfit != "" && slices.ContainsFunc(sent, func(h keyHeader) bool { return h.isRequired }):
		return fmt.Errorf("no format of idempotency key fits the header %.100q, and a service that shortens keys can take a new request for "+
			"a repeat; write this file by hand, with a key of at least 32 characters in idempotency.format", unfit)
	case unfit != "":
		r.idempotency, sent = orderedObject{{"header", unusedKeyHeader}}, nil
		r.note(fmt.Sprintf("no format of idempotency key fits the optional header %.100q, so the key is sent as %s instead", unfit, unusedKeyHeader))
	case format != keyFormats[0]:
		r.idempotency = orderedObject{{"header", sent[0].name}, {"format", format.name}}
		r.note(fmt.Sprintf("the header %.100q does not allow the ledger's key of %d characters, so the service receives %d bits of it, as %s "+
			"(%d characters); to change that, edit idempotency.format", sent[0].name, len(keyFormats[0].shape), format.bits, format.name, len(format.shape)))
		sent = sent[1:]
	case len(sent) > 0:
		r.noteWholeKey(sent[0].name, hasBody)
	case hasBody && r.mentionsIdempotency():
		r.noteWholeKey(defaultKeyHeader, hasBody)
	}
	for _, h := range sent {
		if !r.isSentByAdapter(h.name, hasBody) {
			r.headers = append(r.headers, member{h.name, "${idempotency_key}"})
		}
	}
	return nil
}

// isSentByAdapter reports whether a request has the key in a header that the file does not mention.
func (r *requestBuilder) isSentByAdapter(header string, hasBody bool) bool {
	return hasBody && r.idempotency == nil && strings.EqualFold(header, defaultKeyHeader)
}

// noteWholeKey tells the owner which key a header gets. A document can limit the key in words, in any
// place and language, so the importer does not try to recognize a limit.
func (r *requestBuilder) noteWholeKey(header string, hasBody bool) {
	remedy := fmt.Sprintf(`add idempotency: {header: %.100q, format: "${uuid4}"}`, header)
	if !r.isSentByAdapter(header, hasBody) {
		remedy = "remove the header from adapter.headers, and " + remedy
	}
	r.note(fmt.Sprintf(`the header %.100q gets the ledger's key of %d characters, "ek_" and hexadecimal digits. If the service needs a UUID or `+
		"a shorter key, %s before the first request; ${hex32} and ${hex40} are other formats", header, len(keyFormats[0].shape), remedy))
}

// mentionsIdempotency reports whether a description may be about a key header that is not declared.
func (e endpoint) mentionsIdempotency() bool {
	info, _ := e.root["info"].(object)
	return slices.ContainsFunc([]any{e.op["summary"], e.op["description"], e.item["description"], info["description"]}, func(text any) bool {
		return strings.Contains(strings.ToLower(truncate(stringValue(text), maxSearchedBytes)), "idempoten")
	})
}

// selectKeyFormat returns the strongest format that all the headers allow. Without one, it returns the
// name of the header that has excluded the last.
func (r *requestBuilder) selectKeyFormat(headers []keyHeader) (_ keyFormat, unfit string) {
	fitting := slices.Clone(keyFormats)
	for _, h := range headers {
		for _, schema := range r.keySchemas(h) {
			pattern := r.compileKeyPattern(h, schema)
			fitting = slices.DeleteFunc(fitting, func(f keyFormat) bool { return !f.fits(schema, pattern) })
		}
		if len(fitting) == 0 {
			return keyFormat{}, h.name
		}
	}
	return fitting[0], ""
}

// keySchemas returns the schema of a header, and those that it includes.
func (r *requestBuilder) keySchemas(h keyHeader) (all []object) {
	for queue := []any{h.schema}; len(queue) > 0 && len(all) < maxKeySchemas; queue = queue[1:] {
		schema, _ := queue[0].(object)
		all = append(all, schema)
		if target, err := resolveRef(r.root, truncate(stringValue(schema["$ref"]), maxPathBytes)); err == nil {
			queue = append(queue, target)
		}
		// A generated description writes an optional string as a choice between a string and null.
		for _, keyword := range []string{"allOf", "anyOf", "oneOf"} {
			parts, _ := schema[keyword].([]any)
			queue = append(queue, parts[:min(len(parts), maxKeySchemas)]...)
		}
	}
	return all
}

// compileKeyPattern returns nil if the schema has no pattern that can be checked.
func (r *requestBuilder) compileKeyPattern(h keyHeader, schema object) *regexp.Regexp {
	source := stringValue(schema["pattern"])
	if source == "" {
		return nil
	}
	if len(source) <= maxKeyPatternBytes && r.schemas.spendBudget(stepCost+len(source)) {
		if pattern, err := regexp.Compile(source); err == nil {
			return pattern
		}
	}
	r.note(fmt.Sprintf("the pattern of the header %.100q is not supported; check that the idempotency key fits it", h.name))
	return nil
}

// fits reports whether a schema allows the keys of the format. It tries every digit in every position.
func (f keyFormat) fits(schema object, pattern *regexp.Regexp) bool {
	shortest, _ := schema["minLength"].(float64)
	longest, isLimited := schema["maxLength"].(float64)
	if length := float64(len(f.shape)); length < shortest || isLimited && length > longest {
		return false
	}
	if strings.HasPrefix(stringValue(schema["format"]), "uuid") && f.name != "${uuid4}" {
		return false
	}
	for i, digit := range "0123456789abcdef" {
		key := strings.NewReplacer("x", string(digit), "y", string("89ab"[i%4])).Replace(f.shape)
		if pattern != nil && !pattern.MatchString(key) {
			return false
		}
	}
	return true
}
