// Package paging reads all pages of a list of effects.
package paging

import (
	"context"

	"github.com/effectd/effectd/events/wire"
)

// MaxRows is the largest page that a node returns.
const MaxRows = 500

// A Lister returns one page of effects.
type Lister interface {
	List(context.Context, wire.ListRequest) (wire.List[wire.Effect], error)
}

// EachPage visits every page of the effects that match r, newest first.
func EachPage(ctx context.Context, l Lister, r wire.ListRequest, visit func(wire.List[wire.Effect]) error) error {
	for r.Limit = MaxRows; ; {
		page, err := l.List(ctx, r)
		if err != nil {
			return err
		}
		if err := visit(page); err != nil || page.Cursor == "" {
			return err
		}
		r.Cursor = page.Cursor
	}
}

// EachEffect is like [EachPage], but visits each effect.
func EachEffect(ctx context.Context, l Lister, r wire.ListRequest, visit func(*wire.Effect)) error {
	return EachPage(ctx, l, r, func(page wire.List[wire.Effect]) error {
		for i := range page.Items {
			visit(&page.Items[i])
		}
		return nil
	})
}
