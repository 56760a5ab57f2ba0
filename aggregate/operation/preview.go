package operation

import (
	"errors"
	"fmt"
	"time"

	"github.com/effectd/effectd/events"
)

// Preview is a declared read that is shown before commitment (SPEC 13). What it
// guarantees and what is checked again are words for the people who decide.
type Preview struct {
	Guarantees   string
	CheckedAgain string
	Timeout      time.Duration

	query *request
	show  *program
}

// Bounds of a preview. A request for an effect waits for it.
const (
	defaultPreviewTimeout = 2 * time.Second
	maxPreviewTimeout     = 10 * time.Second
	maxShown              = 8 << 10 // bytes
	maxPromise            = 512     // bytes of each of the texts
)

func (c *compiler) preview(n *node, l *language, exposes []string) *Preview {
	if n == nil {
		return nil
	}
	sees, methods := seeInPreview, []string{"GET", "HEAD"}
	if !c.proposed { // earlier programs registered more than is allowed now; a POST is never sent
		sees |= seeBinding // there is no binding yet, so these variables are empty
		methods = append(methods, "POST")
	}
	s := c.section(n, "query", "show", "guarantees", "checked_again", "timeout")
	out := &Preview{
		Guarantees:   c.promise(s.need("guarantees")),
		CheckedAgain: c.promise(s.need("checked_again")),
		Timeout:      c.duration(s.get("timeout"), time.Millisecond, maxPreviewTimeout, defaultPreviewTimeout),
		show:         c.expression(s.need("show"), l, sees|seeResponse, givesJSON...),
	}
	if q := s.need("query"); q != nil {
		out.query = c.httpRead(q, l, sees, exposes, false, methods...)
	}
	return out
}

// promise reads a text that is kept with every effect.
func (c *compiler) promise(n *node) string {
	text := c.str(n)
	if c.proposed && len(text) > maxPromise {
		c.fault(n, "longer than %d bytes", maxPromise)
	}
	return text
}

// HTTPPreview builds the read that is shown before commitment. The input has no
// binding yet.
func (c *Contract) HTTPPreview(in Input) (Call, error) {
	if c.Preview == nil {
		return Call{}, fmt.Errorf("preview: %w", ErrUnsupported)
	}
	if method := c.Preview.query.method; !safe(method) { // it could do what nobody has permitted
		return Call{}, fmt.Errorf("preview: %s may change something, and is not sent: give the operation a version that asks with GET", method)
	}
	call, err := c.Preview.query.build(c.scope(in))
	if err != nil {
		return Call{}, fmt.Errorf("preview.query.%w", err)
	}
	return call, nil
}

// Show is what is shown of the answer to [Contract.HTTPPreview]. An error names no
// value of it.
func (c *Contract) Show(r Response, in Input) (events.Raw, error) {
	if c.Preview == nil {
		return nil, ErrUnsupported
	}
	if !r.isSuccess() {
		return nil, fmt.Errorf("the service answered with status %d", r.Status)
	}
	value, err := c.Preview.show.eval(c.responseScope(r, in))
	if err != nil {
		return nil, errors.New("preview.show cannot be computed from the answer")
	}
	out, err := jsonOf(value)
	switch {
	case err != nil || string(out) == "null":
		return nil, errors.New("preview.show gives nothing")
	case len(out) > maxShown:
		return nil, fmt.Errorf("preview.show gives more than %d bytes", maxShown)
	}
	return out, nil
}
