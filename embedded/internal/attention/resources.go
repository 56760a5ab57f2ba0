package attention

import (
	"cmp"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/effectd/effectd/events/wire"
	"github.com/effectd/effectd/projector"
)

// maxNamedResources limits the length of a message. The list has the resource of each effect.
const maxNamedResources = 5

// resourceCauses can be the trouble of single resources.
var resourceCauses = []wire.AttentionCause{wire.AttentionUnknown, wire.AttentionRetrying,
	wire.AttentionCause(wire.HeldByFailing), wire.AttentionCause(wire.HeldByRetryAfter)}

// nameResources names the resources with the most effects in a group, if its operation treats resources separately.
func (b *builder) nameResources(g projector.ConcernGroup) string {
	o := b.state.Operation(g.Operation, 0)
	if !b.namesResources || o == nil || len(g.Resources) == 0 || !slices.Contains(resourceCauses, g.Cause) {
		return ""
	}
	if o.Contract.HoldAfter == 0 && o.Contract.PerResource == nil {
		return ""
	}
	names := slices.SortedFunc(maps.Keys(g.Resources), func(a, b string) int {
		return cmp.Or(cmp.Compare(g.Resources[b], g.Resources[a]), cmp.Compare(a, b))
	})
	names = names[:min(len(names), maxNamedResources)]
	var named int64
	for i, name := range names {
		named += g.Resources[name]
		names[i] = strconv.Quote(name)
	}
	switch list := strings.Join(names, ", "); {
	case named < g.Count:
		return "the resources include " + list
	case len(names) > 1:
		return "the resources are " + list
	default:
		return "the resource is " + list
	}
}
