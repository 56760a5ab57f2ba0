package console

import (
	"bytes"
	"maps"
	"net/url"
	"slices"
	"strings"

	"github.com/effectd/effectd/aggregate/words"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
	"github.com/effectd/effectd/projector"
)

// parseFieldFilter reads conditions of the form NAME=VALUE. Text without a name applies to any field.
func parseFieldFilter(conditions []string) *wire.FieldFilter {
	fields := wire.FieldFilter{}
	for _, text := range conditions {
		text = strings.ToValidUTF8(text, "\ufffd")
		if text != "" && fields.Add(text) != nil {
			fields[wire.AnyField] = append(fields[wire.AnyField], text)
		}
	}
	if len(fields) == 0 {
		return nil
	}
	return &fields
}

// FieldInputs returns the text of each input for an exposed field. There is at least one.
func (e effectsPage) FieldInputs() []string {
	if !e.Query.Has("field") {
		return []string{""}
	}
	return e.Query["field"]
}

// exactValueQuery returns q with its search text turned into a condition on exposed fields, or nil if that
// finds nothing. Unlike a search, such a condition reaches collected effects, and scans no others.
func (v *userRequest) exactValueQuery(q url.Values, search string) url.Values {
	conditions := []string{wire.AnyField + "=" + search}
	if strings.Contains(search, "=") {
		conditions = append(conditions, search)
	}
	for _, condition := range conditions {
		exact := maps.Clone(q)
		exact.Del("search")
		exact["field"] = append(slices.Clone(q["field"]), condition)
		r, refusal := v.parseFilter(exact)
		if refusal != nil {
			continue
		}
		if found, _ := v.latestEffects(r, 1); len(found) > 0 {
			return exact
		}
	}
	return nil
}

// addExactMatches helps with a search that may have missed an exposed value. It shows the effects with
// that value if the search has found nothing, and otherwise links to them.
func (v *userRequest) addExactMatches(p *effectsPage, q url.Values) {
	mayHaveMissed := len(p.Items) == 0 || p.lacks(wire.OmitsCollected) || p.lacks(wire.OmitsUnscanned)
	if p.Filter.Search == "" || p.First != "" || !mayHaveMissed {
		return
	}
	switch exact := v.exactValueQuery(q, p.Filter.Search); {
	case exact == nil:
	case len(p.Items) > 0:
		p.Exact = "/effects?" + exact.Encode()
	default:
		*p = v.loadEffectList(exact)
		p.Warnings = append(p.Warnings, "These effects have exactly this value in an exposed field")
	}
}

// addMatchedFields leaves in each item the exposed fields by which it was found.
func (v *userRequest) addMatchedFields(p *effectsPage) {
	wanted := wire.FieldFilter{}
	if p.Filter.Fields != nil {
		wanted = maps.Clone(*p.Filter.Fields)
	}
	if p.Filter.Search != "" {
		wanted[wire.AnyField] = append(slices.Clone(wanted[wire.AnyField]), p.Filter.Search)
	}
	if len(wanted) == 0 || !v.user.ReadsLog() {
		return
	}
	s := v.state()
	for _, x := range p.Items {
		if e := s.Effect(x.EffectID); e != nil && v.canSee(e) {
			x.Fields = s.ShownFields(e.Prepared, []string{wire.AnyField})
		}
		maps.DeleteFunc(x.Fields, func(name string, value events.Raw) bool {
			return !slices.ContainsFunc(slices.Concat(wanted[name], wanted[wire.AnyField]), func(text string) bool { return showsValue(value, text) })
		})
	}
}

func showsValue(value events.Raw, text string) bool {
	if bytes.HasPrefix(value, []byte("[")) {
		return bytes.Contains(value, []byte(text))
	}
	return wire.FieldText(value) == text
}

// FieldText returns the text of an exposed field's value.
func (effectsPage) FieldText(value events.Raw) string { return wire.FieldText(value) }

// omissions returns the reasons why a complete survey of r may lack effects.
func (v *userRequest) omissions(r wire.ListRequest) []wire.Omission {
	if v.past != nil {
		return v.past.then.Omissions(v.pastPart(r))
	}
	return projector.ListOmissions(v.state(), v.user, r)
}

func (e effectsPage) lacks(o wire.Omission) bool { return slices.Contains(e.Omissions, o) }

// Caveats tells what the list and its download may lack, and how to find that.
func (e effectsPage) Caveats(p *page) (all []string) {
	for _, o := range e.Omissions {
		text := words.Omission(o)
		switch {
		case o == wire.OmitsUnscanned:
			text += "; the link below the list continues it"
		case o != wire.OmitsCollected:
		case p.past != nil:
			text += "; choose an earlier point in the history to see them"
		case e.Filter.HasFieldFilter():
			text += "; “Exposed field” finds them without a search text, a reason and an approver"
		default:
			text += "; search for the exact value of an exposed field, or for an effect’s ID, to find one"
		}
		all = append(all, strings.ToUpper(text[:1])+text[1:]+".")
	}
	return all
}

// IsRestricted reports whether the policy may hide effects from the user.
func (v *userRequest) IsRestricted() bool {
	return slices.Contains(v.omissions(wire.ListRequest{State: string(wire.StateUnknown)}), wire.OmitsRestricted)
}

// IsProducer reports whether the user sees only its own effects and tasks.
func (p *page) IsProducer() bool { return p.user.Role == events.RoleProducer }
