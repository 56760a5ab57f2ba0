package schema

import (
	"maps"
	"reflect"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// otherReplyTypes contains the replies that are not the success reply of a verb.
var otherReplyTypes = map[string]reflect.Type{
	"error":              reflect.TypeFor[wire.ErrorReply](),
	"executor":           reflect.TypeFor[wire.ExecReply](),
	"executor.authority": reflect.TypeFor[wire.Authority](),
	"replay":             reflect.TypeFor[wire.Replay](),
	"replay.policy":      reflect.TypeFor[wire.Retrial](),
	"diff":               reflect.TypeFor[wire.Difference](),
	"passport":           reflect.TypeFor[wire.Passport](),
}

// ReplyOf returns the schema name of a verb's success reply. Refusals use "reply.error".
func ReplyOf(v wire.Verb) string { return RepliesOf(v)[0] }

// RepliesOf returns the schema names of all success replies of a verb.
func RepliesOf(v wire.Verb) (names []string) {
	for _, r := range v.Spec().Replies {
		names = append(names, "reply."+r.Name)
	}
	if names == nil { // an unknown verb, for which no schema has this name
		return []string{"reply."}
	}
	return names
}

// All returns every schema by name, in canonical form. The names are "entry", "event.<type>"
// (including the envelope), "request.<verb>", "reply.<name>" and "denial". Executors use
// "request.executor" and "reply.executor".
func All() map[string]events.Raw {
	out := map[string]events.Raw{}
	for name, s := range schemaObjects() {
		s["$schema"] = "https://json-schema.org/draft/2020-12/schema"
		s["$id"] = "urn:effectd:" + name + ":v1"
		out[name] = events.CanonicalOf(s)
	}
	return out
}

// schemaObjects returns the schemas of [All] without their $schema and $id members.
func schemaObjects() map[string]object {
	out := map[string]object{}
	add := func(name string, s object) { out[name] = maps.Clone(s) }
	var oneOf []object
	for _, d := range events.Types() {
		oneOf = append(oneOf, eventSchema(d))
		add("event."+string(d.Type()), eventSchema(d))
	}
	entry := describedSchema(reflect.TypeFor[events.Entry]())
	list := entry["properties"].(object)["events"].(object)
	list["minItems"], list["items"] = 1, object{"oneOf": oneOf}
	add("entry", entry)
	replyTypes := maps.Clone(otherReplyTypes)
	for _, verb := range wire.Verbs() {
		spec := verb.Spec()
		s := generateStrictSchema(spec.Request)
		s["required"] = append(s["required"].([]string), spec.Required...)
		add("request."+string(verb), s)
		for _, r := range spec.Replies {
			replyTypes[r.Name] = r.Type
		}
	}
	add("request.executor", generateStrictSchema(reflect.TypeFor[wire.ExecRequest]()))
	add("request.executor.authority", generateStrictSchema(reflect.TypeFor[wire.AuthorityRequest]()))
	add("denial", generateStrictSchema(reflect.TypeFor[wire.Denial]()))
	for name, t := range replyTypes {
		add("reply."+name, generateSchema(t))
	}
	return out
}

func eventSchema(d events.Data) object {
	s, data := describedSchema(reflect.TypeFor[events.Event]()), reflect.TypeOf(d)
	s["description"] = descriptions()[member{data.Name(), wholeStruct}]
	properties := s["properties"].(object)
	properties["type"].(object)["const"] = d.Type()
	maps.Copy(properties["data"].(object), describedSchema(data))
	return s
}

func describedSchema(t reflect.Type) object { return describe(generateStrictSchema(t), t) }
