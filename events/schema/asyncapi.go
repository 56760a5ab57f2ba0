package schema

import (
	"reflect"
	"strings"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// AsyncAPI returns the AsyncAPI 3.0 document in canonical form. It describes every subject that
// effectd receives or sends on, using the schemas of [All]. version is the program version.
func AsyncAPI(version string) events.Raw {
	d := document{channels: object{}, operations: object{}, messages: object{}, schemas: object{}}
	for name, s := range objects() {
		d.schemas[name] = s
	}
	d.api()
	d.streams()
	d.executors()
	return events.CanonicalOf(object{
		"asyncapi": "3.0.0",
		"info": object{
			"title": "effectd", "version": version,
			"description": "Governs external effects over NATS. Subjects identify the caller, and the server restricts each " +
				"key to its own subjects.",
			"license": object{"name": "Apache-2.0", "url": "https://www.apache.org/licenses/LICENSE-2.0"},
		},
		"defaultContentType": "application/json",
		"servers": object{"ledger": object{"host": "127.0.0.1:4222", "protocol": "nats", "description": "The embedded NATS server, or an external one.",
			"security": []object{ref("components", "securitySchemes", "nkey")}}},
		"channels":   d.channels,
		"operations": d.operations,
		"components": object{"messages": d.messages, "schemas": d.schemas,
			"securitySchemes": object{"nkey": object{"type": "asymmetricEncryption", "description": "An Ed25519 nkey signs the server's nonce."}}},
	})
}

// document is an AsyncAPI document under construction.
type document struct{ channels, operations, messages, schemas object }

// ref returns a JSON reference to a path in the document.
func ref(path ...string) object {
	for i, p := range path {
		path[i] = strings.ReplaceAll(strings.ReplaceAll(p, "~", "~0"), "/", "~1")
	}
	return object{"$ref": "#/" + strings.Join(path, "/")}
}

// message adds a message whose payload schema has the same name.
func (d *document) message(name string, headers object) {
	m := object{"name": name, "payload": ref("components", "schemas", name)}
	if headers != nil {
		m["headers"] = headers
	}
	d.messages[name] = m
}

// channel adds a channel for previously added messages. An empty address denotes a reply subject,
// which the requester chooses.
func (d *document) channel(name, address, description string, messages ...string) {
	c, refs := object{"description": description, "address": nil}, object{}
	for _, m := range messages {
		refs[m] = ref("components", "messages", m)
	}
	c["messages"] = refs
	if address != "" {
		c["address"] = address
		if of := parametersOf(address); len(of) > 0 {
			c["parameters"] = of
		}
	}
	d.channels[name] = c
}

var parameterDescriptions = map[string]string{
	"tenant":    "A tenant: 1 to 64 characters of a-z 0-9 - _.",
	"principal": "The caller. The connection must use this principal's key.",
	"operation": `The name of a registered operation; "_" for an event without one.`,
	"code":      "The error code of the denial.",
	"type":      "The type of the event.",
}

func parametersOf(address string) object {
	out := object{}
	for token := range strings.SplitSeq(address, ".") {
		if name, is := strings.CutPrefix(token, "{"); is {
			name = strings.TrimSuffix(name, "}")
			out[name] = object{"description": parameterDescriptions[name]}
		}
	}
	return out
}

// operation adds an operation on a channel. action is "receive" or "send".
func (d *document) operation(name, action, summary string, reply object) {
	o := object{"action": action, "channel": ref("channels", name), "summary": summary}
	if reply != nil {
		o["reply"] = reply
	}
	d.operations[name] = o
}

// replyOn adds the reply channel for a request.
func (d *document) replyOn(name string, messages ...string) object {
	d.channel(name+".reply", "", "The reply subject of the request.", messages...)
	return object{"channel": ref("channels", name+".reply")}
}

// api adds the commands and their replies.
func (d *document) api() {
	d.message("reply.error", object{"type": "object", "required": []string{wire.HeaderError, wire.HeaderErrorCode}, "properties": object{
		wire.HeaderError:     object{"type": "string", "description": "The code of the error."},
		wire.HeaderErrorCode: object{"type": "string", "pattern": "^[45][0-9]{2}$"}}})
	for _, v := range wire.Verbs() {
		name := string(v)
		d.message("request."+name, nil)
		replies := RepliesOf(v)
		for _, r := range replies {
			d.message(r, nil)
		}
		d.channel(name, wire.APISubject("{tenant}", "{principal}", v), "Requests for "+name+".", "request."+name)
		d.operation(name, "receive", verbSummaries[v], d.replyOn(name, append(replies, "reply.error")...))
	}
}

// streams adds the channels backed by streams: the request queue, the log, the heads, the denials
// and the feed.
func (d *document) streams() {
	d.channel("requests", wire.RequestsSubject("{tenant}", "{principal}"),
		"The work queue "+wire.RequestStream+". Publish with JetStream, and retry if no acknowledgement arrives.", "request."+string(wire.EffectSubmit))
	d.operation("requests", "receive", "Take a submitted effect from the queue, and decide it once.", nil)
	d.message("entry", nil)
	d.channel("log", wire.LogSubject, "The log, stream "+wire.LogStream+": the only source of truth.", "entry")
	d.operation("log", "send", "Append the events that were decided together.", nil)
	d.messages["head"] = object{"name": "head", "contentType": "text/plain", "payload": object{"type": "string", "description": "A signed note (C2SP)."}}
	d.channel("heads", wire.HeadSubject, "Signed heads of the log, stream "+wire.HeadStream+".", "head")
	d.operation("heads", "send", "Publish a signed head of the log.", nil)
	d.message("denial", nil)
	d.channel("denied", wire.DeniedPrefix+"{tenant}.{code}", "The newest denials, stream "+wire.DenialStream+".", "denial")
	d.operation("denied", "send", "Record a denied request that left no event in the log.", nil)
	var all []string
	for _, e := range events.Types() {
		name := "event." + string(e.Type())
		d.message(name, feedHeaders())
		all = append(all, name)
	}
	d.channel("feed", wire.FeedPrefix+"{tenant}.{operation}.{type}", "Every event of the log, stream "+wire.FeedStream+".", all...)
	d.operation("feed", "send", "Publish one event of the log.", nil)
}

// feedHeaders returns the schema of the headers of a feed message.
func feedHeaders() object {
	text := object{"type": "string"}
	return object{"type": "object",
		"required": []string{"Nats-Msg-Id", "Effectd-Position", "Effectd-Entry-Sha256", "ce-specversion", "ce-id", "ce-type", "ce-source", "ce-time"},
		"properties": object{
			"Nats-Msg-Id": text, "Effectd-Position": schemaOf(reflect.TypeFor[events.Position]()), "Effectd-Entry-Sha256": schemaOf(reflect.TypeFor[events.Digest]()),
			"ce-specversion": object{"const": "1.0"}, "ce-id": text, "ce-type": text, "ce-source": text, "ce-subject": text,
			"ce-time": schemaOf(reflect.TypeFor[events.Instant]()), "ce-datacontenttype": text, "Nats-Trace-Dest": text,
			"traceparent": object{"type": "string", "description": "The trace context of the request that submitted the " +
				"effect, if known."},
		}}
}

// executors adds the channels that executors use.
func (d *document) executors() {
	d.message("request.executor", nil)
	d.message("reply.executor", nil)
	d.channel("executor", wire.ExecSubject("{tenant}", "{operation}"), "Executors subscribe in the queue group "+wire.ExecQueue+", so each request goes to one of them.", "request.executor")
	d.operation("executor", "send", "Send an effect to one executor, at most once.", d.replyOn("executor", "reply.executor"))
	authority := string(wire.ExecutorAuthority)
	d.message("request."+authority, nil)
	d.message("reply."+authority, nil)
	d.channel(authority, wire.AuthoritySubject("{tenant}", "{operation}"), "Authority checks from running executors.", "request."+authority)
	d.operation(authority, "receive", "Report whether the effect that an executor is performing is still authorized.", d.replyOn(authority, "reply."+authority, "reply.error"))
}
