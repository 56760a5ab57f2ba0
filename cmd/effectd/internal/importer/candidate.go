package importer

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/events"
)

const (
	maxCandidates       = 10_000
	maxNameLength       = 64
	maxFields           = 64   // top-level fields of an endpoint's payload
	maxDescriptionBytes = 2000 // longer descriptions are truncated
	// 4 KiB less than the file size limit, to leave room for manual edits
	maxFileBytes = 44 << 10
)

// A Candidate is an MCP tool or an OpenAPI endpoint that can be imported as an operation.
type Candidate struct {
	Source string // the tool's name, or the endpoint's method and path; untrusted
	Name   string // the name of the generated operation
	// LooksReadOnly is true if the source describes the candidate as read-only. The importer does
	// not trust this hint, and only suggests marking the operation as read-only.
	LooksReadOnly bool
	// ReadOnly is true if the user has declared the candidate read-only. [Select] sets it.
	ReadOnly bool
	// ErrorsFail is true if the user has declared that an error of the MCP tool means `failed`.
	// [MarkErrorsFail] sets it.
	ErrorsFail bool

	id    string // the tool's name, or the endpoint's operationId; may be empty
	draft func(c *Candidate, s *schemaConverter) (*draft, error)
	root  any // the document against which schema references are resolved
}

// A draft holds a generated operation before it is rendered as YAML.
type draft struct {
	description string
	input       object
	resource    string
	exposes     []string // the fields of the resource
	adapter     orderedObject
	idempotency orderedObject // the `idempotency` section; may be nil
	secrets     []string
	succeeded   string // the condition under which a response counts as a success
	failed      string // the condition under which it counts as a failure; may be empty
	origin      string
	notes       []string
}

// A File is a generated operation file.
type File struct {
	Text    []byte
	Secrets []string // the secrets that the owner must provide
	Origin  string   // the scheme and host that requests are sent to (OpenAPI endpoints only)
	Exposes []string // the payload fields that stay in the log
	// notes about what was left out of the file, which may quote text from the imported definition
	Notes []string
}

// File generates the candidate's operation file. If the candidate cannot be imported, the error
// explains why.
func (c *Candidate) File() (File, error) {
	for _, limits := range schemaLimits {
		s := &schemaConverter{limit: limits, root: c.root, budget: schemaBudget}
		d, err := c.draft(c, s)
		if s.budget < 0 {
			continue
		}
		if err = cmp.Or(err, s.err); err != nil {
			return File{}, err
		}
		text := c.format(d, s.loosened > 0)
		if len(text) > maxFileBytes {
			continue
		}
		if s.loosened > 0 {
			d.notes = append(d.notes, "the generated input schema is less strict than the original schema")
		}
		return File{Text: text, Secrets: d.secrets, Origin: d.origin, Exposes: d.exposes, Notes: d.notes}, c.verify(text, d)
	}
	return File{}, errors.New("the definition is too large for an operation file, even without its nested schemas")
}

// verify checks that a generated file can be registered, and that the strings copied from the imported
// definition are unchanged after the file is parsed (invariants I1 and I3).
func (c *Candidate) verify(text []byte, d *draft) error {
	contract, err := operation.Propose(c.Name+".yaml", text)
	faults, _ := errors.AsType[operation.Faults](err)
	if err == nil {
		faults = contract.Refusals(events.NewestLogFormat)
	}
	if len(faults) > 0 {
		return fmt.Errorf("%s: %s", faults[0].Key, faults[0].Message)
	}
	if err == nil && (contract.Description != d.description || !bytes.Equal(contract.Input, events.CanonicalOf(d.input))) {
		return errors.New("the description or schema contains text that cannot be represented in an operation file")
	}
	return err
}

// Select returns the candidates that are named in `only`, or all candidates if `only` is empty. It
// marks the candidates that are named in `readOnly` as read-only. Each name can be a tool name, an
// operationId, "METHOD /path" or an operation name.
func Select(all []*Candidate, only, readOnly []string) ([]*Candidate, error) {
	reads, err := findCandidates(all, "--read-only", readOnly)
	if err != nil {
		return nil, err
	}
	for c := range reads {
		c.ReadOnly = true
	}
	chosen, err := findCandidates(all, "--only", only)
	return slices.DeleteFunc(slices.Clone(all), func(c *Candidate) bool { return len(only) > 0 && !chosen[c] }), err
}

// MarkErrorsFail sets ErrorsFail for the named candidates. It accepts the same names as [Select].
func MarkErrorsFail(all []*Candidate, names []string) error {
	found, err := findCandidates(all, "--errors-fail", names)
	for c := range found {
		c.ErrorsFail = true
	}
	return err
}

func findCandidates(all []*Candidate, flag string, names []string) (map[*Candidate]bool, error) {
	found := map[*Candidate]bool{}
	for _, name := range names {
		matches := slices.DeleteFunc(slices.Clone(all), func(c *Candidate) bool {
			return name == "" || name != c.Source && name != c.id && name != c.Name
		})
		switch len(matches) {
		case 0:
			if similar := findIgnoringCase(all, name); similar != "" {
				return nil, fmt.Errorf("%s: there is no tool or endpoint named %q; did you mean %q?", flag, name, similar)
			}
			return nil, fmt.Errorf("%s: there is no tool or endpoint named %q", flag, name)
		case 1:
			found[matches[0]] = true
		default:
			return nil, fmt.Errorf("%s: %q is ambiguous; specify the operation name instead, such as %s or %s", flag, name, matches[0].Name, matches[1].Name)
		}
	}
	return found, nil
}

// findIgnoringCase returns a candidate's name that differs from the given one only in case, or "".
func findIgnoringCase(all []*Candidate, name string) string {
	for _, c := range all {
		for _, known := range []string{c.id, c.Source, c.Name} {
			if strings.EqualFold(known, name) {
				return known
			}
		}
	}
	return ""
}

var (
	wordBoundary     = regexp.MustCompile(`([a-z0-9])([A-Z])`)
	invalidNameChars = regexp.MustCompile(`[^a-z0-9_-]+`)
)

// assignNames gives each candidate a valid operation name. If a name is empty, too long or already
// in use, a digest of the candidate's source is appended to it.
func assignNames(all []*Candidate, prefix string) {
	uses := map[string]int{}
	for _, c := range all {
		name := strings.ToLower(wordBoundary.ReplaceAllString(cmp.Or(c.id, c.Source), "${1}_$2"))
		c.Name = prefix + strings.Trim(invalidNameChars.ReplaceAllString(name, "_"), "_-")
		uses[c.Name]++
	}
	for _, c := range all {
		isOwnName := c.Name == prefix+c.Source
		if c.Name == prefix || len(c.Name) > maxNameLength || uses[c.Name] > 1 && !isOwnName {
			suffix := "_" + digestPrefix(c.Source)
			c.Name = cmp.Or(c.Name[:min(len(c.Name), maxNameLength-len(suffix))], "operation") + suffix
		}
	}
	clear(uses)
	for _, c := range all {
		uses[c.Name]++
	}
	for _, c := range all {
		if uses[c.Name] > 1 {
			c.draft = newFailingDraftFunc(errors.New("another tool or endpoint has the same name"))
		}
	}
}

func digestPrefix(s string) string { return string(events.DigestBytes([]byte(s))[:8]) }

func newFailingDraftFunc(err error) func(*Candidate, *schemaConverter) (*draft, error) {
	return func(*Candidate, *schemaConverter) (*draft, error) { return nil, err }
}

// truncate shortens s to at most `limit` bytes, and appends an ellipsis if anything was cut off.
// The result is always valid UTF-8.
func truncate(s string, limit int) string {
	if len(s) > limit {
		return strings.ToValidUTF8(s[:limit], "") + "…"
	}
	return strings.ToValidUTF8(s, "\uFFFD")
}
