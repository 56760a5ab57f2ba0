package operation

import (
	"errors"
	"fmt"
	"time"

	"github.com/effectd/effectd/events"
)

// A Preview is a read-only request whose result is shown before the effect is committed
// (specification section 13). Guarantees and CheckedAgain are human-readable notes for approvers.
type Preview struct {
	Guarantees   string
	CheckedAgain string
	Timeout      time.Duration

	query *request
	show  *program
}

// Limits for previews. The limits are low because the producer's request blocks until the preview
// has finished.
const (
	defaultPreviewTimeout = 2 * time.Second
	maxPreviewTimeout     = 10 * time.Second
	maxPreviewSize        = 8 << 10 // bytes
	// maximum length of the `guarantees` and `checked_again` settings
	maxExplanationBytes = 512
)

func (c *compiler) parsePreview(n *node, l *exprCompiler, exposes []string) *Preview {
	if n == nil {
		return nil
	}
	vars, methods := previewVars, []string{"GET", "HEAD"}
	// Earlier versions of effectd allowed a preview to use POST and the binding variables.
	// Registered contracts that do so must still compile, although a POST preview is never sent.
	if !c.proposed {
		// these variables are empty, because a preview runs before the binding exists
		vars |= varBinding
		methods = append(methods, "POST")
	}
	s := c.parseSection(n, "query", "show", "guarantees", "checked_again", "timeout")
	out := &Preview{
		Guarantees:   c.parseExplanation(s.requireField("guarantees")),
		CheckedAgain: c.parseExplanation(s.requireField("checked_again")),
		Timeout:      c.parseDurationValue(s.get("timeout"), time.Millisecond, maxPreviewTimeout, defaultPreviewTimeout),
		show:         c.compileExpression(s.requireField("show"), l, vars|varResponse, jsonKinds...),
	}
	if q := s.requireField("query"); q != nil {
		out.query = c.parseReadRequest(q, l, vars, exposes, false, methods...)
	}
	return out
}

// parseExplanation parses a human-readable string that is stored with every effect.
func (c *compiler) parseExplanation(n *node) string {
	text := c.parseStringValue(n)
	if c.proposed && len(text) > maxExplanationBytes {
		c.errorf(n, "the text is longer than %d bytes", maxExplanationBytes)
	}
	return text
}

// HTTPPreview builds the preview request. The input contains no binding values, because the preview
// runs before the binding is created.
func (c *Contract) HTTPPreview(in Input) (Call, error) {
	if c.Preview == nil {
		return Call{}, fmt.Errorf("preview: %w", ErrUnsupported)
	}
	// Never send a preview with an unsafe method, because it could cause a side effect that has not
	// been authorized.
	if method := c.Preview.query.method; !isSafeMethod(method) {
		return Call{}, fmt.Errorf("preview: the %s request was not sent because it may have side effects; register a version "+
			"of the operation whose preview uses GET", method)
	}
	call, err := c.Preview.query.build(c.newScope(in))
	if err != nil {
		return Call{}, inSection("preview.query", err)
	}
	return call.withoutCache(), nil
}

// Show evaluates the `preview.show` expression on the response to the request built by
// [Contract.HTTPPreview]. Error messages never include content from the response.
func (c *Contract) Show(r Response, in Input) (events.Raw, error) {
	if c.Preview == nil {
		return nil, ErrUnsupported
	}
	if !r.isSuccess() {
		return nil, fmt.Errorf("the service responded with status %d", r.Status)
	}
	value, err := c.Preview.show.eval(c.newResponseScope(r, in))
	if err != nil {
		return nil, errors.New("preview.show cannot be computed from the response")
	}
	out, err := toCanonicalJSON(value)
	switch {
	case err != nil || string(out) == "null":
		return nil, errors.New("preview.show did not produce a value")
	case len(out) > maxPreviewSize:
		return nil, fmt.Errorf("preview.show is larger than %d bytes", maxPreviewSize)
	}
	return out, nil
}
