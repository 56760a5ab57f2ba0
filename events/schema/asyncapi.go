package schema

import (
	"reflect"
	"strings"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// AsyncAPI returns the AsyncAPI 3.0 document for the given program version, in canonical form. The
// document describes every subject that effectd publishes or subscribes to, using the schemas from
// [All].
func AsyncAPI(version string) events.Raw {
	d := document{channels: object{}, operations: object{}, messages: object{}, schemas: object{}}
	for name, s := range schemaObjects() {
		d.schemas[name] = s
	}
	d.addAPI()
	d.addStreams()
	d.addExecutorChannels()
	return events.CanonicalOf(object{
		"asyncapi": "3.0.0",
		"info": object{
			"title": "effectd", "version": version,
			"description": "The NATS API of effectd, a gateway for actions that cannot be undone. The subject of each request identifies the caller. The NATS server " +
				"enforces this by restricting each user's key to that user's subjects.",
			"license": object{"name": "Apache-2.0", "url": "https://www.apache.org/licenses/LICENSE-2.0"},
		},
		"defaultContentType": "application/json",
		"servers": object{"ledger": object{"host": "127.0.0.1:4222", "protocol": "nats", "description": "The embedded NATS server, or an external one.",
			"security": []object{ref("components", "securitySchemes", "nkey")}}},
		"channels":   d.channels,
		"operations": d.operations,
		"components": object{"messages": d.messages, "schemas": d.schemas,
			"securitySchemes": object{"nkey": object{"type": "asymmetricEncryption", "description": "The client authenticates by signing the " +
				"server's nonce with its Ed25519 nkey."}}},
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

// addMessage adds a message to the document. The message's payload refers to the schema that has
// the same name as the message.
func (d *document) addMessage(name string, headers object) {
	m := object{"name": name, "payload": ref("components", "schemas", name)}
	if headers != nil {
		m["headers"] = headers
	}
	d.messages[name] = m
}

// addChannel adds a channel that carries the given messages, which must already have been added.
// Pass an empty address for a reply channel, because the requester chooses the reply subject.
func (d *document) addChannel(name, address, description string, messages ...string) {
	c, refs := object{"description": description, "address": nil}, object{}
	for _, m := range messages {
		refs[m] = ref("components", "messages", m)
	}
	c["messages"] = refs
	if address != "" {
		c["address"] = address
		if of := extractAddressParameters(address); len(of) > 0 {
			c["parameters"] = of
		}
	}
	d.channels[name] = c
}

var parameterDescriptions = map[string]string{
	"tenant":    "The tenant's name, which consists of 1 to 64 lowercase letters, digits, hyphens or underscores.",
	"principal": "The name of the calling principal. The connection must be authenticated with this principal's key.",
	"operation": `The name of a registered operation, or "_" if the event does not belong to an operation.`,
	"code":      "The error code of the denial.",
	"type":      "The type of the event.",
}

func extractAddressParameters(address string) object {
	out := object{}
	for token := range strings.SplitSeq(address, ".") {
		if name, is := strings.CutPrefix(token, "{"); is {
			name = strings.TrimSuffix(name, "}")
			out[name] = object{"description": parameterDescriptions[name]}
		}
	}
	return out
}

// addOperation adds an operation on a channel. The action is "receive" or "send".
func (d *document) addOperation(name, action, summary string, reply object) {
	o := object{"action": action, "channel": ref("channels", name), "summary": summary}
	if reply != nil {
		o["reply"] = reply
	}
	d.operations[name] = o
}

// addReplyChannel adds the reply channel for a request.
func (d *document) addReplyChannel(name string, messages ...string) object {
	d.addChannel(name+".reply", "", "The reply subject of the request.", messages...)
	return object{"channel": ref("channels", name+".reply")}
}

// addAPI adds the commands and their replies.
func (d *document) addAPI() {
	d.addMessage("reply.error", object{"type": "object", "required": []string{wire.HeaderError, wire.HeaderErrorCode}, "properties": object{
		wire.HeaderError:     object{"type": "string", "description": "The error code."},
		wire.HeaderErrorCode: object{"type": "string", "pattern": "^[45][0-9]{2}$"}}})
	for _, v := range wire.Verbs() {
		name := string(v)
		d.addMessage("request."+name, nil)
		replies := RepliesOf(v)
		for _, r := range replies {
			d.addMessage(r, nil)
		}
		d.addChannel(name, wire.APISubject("{tenant}", "{principal}", v), "Requests for "+name+".", "request."+name)
		d.addOperation(name, "receive", v.Spec().Summary, d.addReplyChannel(name, append(replies, "reply.error")...))
	}
}

// addStreams adds the channels that are backed by JetStream streams: the request queue, the log,
// the signed log heads, the denials and the event feed.
func (d *document) addStreams() {
	d.addChannel("requests", wire.RequestsSubject("{tenant}", "{principal}"),
		"The work queue for submitted effects, stored in the stream "+wire.RequestStream+". Publish with JetStream, and retry if no acknowledgement arrives.", "request."+string(wire.EffectSubmit))
	d.addOperation("requests", "receive", "Consume a request from the queue and decide whether to admit its effect. Each "+
		"request is decided only once.", nil)
	d.addMessage("entry", nil)
	d.addChannel("log", wire.LogSubject, "The ledger's log, which is the only source of truth. It is stored in the stream "+wire.LogStream+".", "entry")
	d.addOperation("log", "send", "Append one entry to the log. An entry contains all the events that result from a single decision.", nil)
	d.messages["head"] = object{"name": "head", "contentType": "text/plain", "payload": object{"type": "string", "description": "The log head, in the C2SP signed note format."}}
	d.addChannel("heads", wire.HeadSubject, "The signed heads of the log, stored in the stream "+wire.HeadStream+".", "head")
	d.addOperation("heads", "send", "Publish a signed head of the log.", nil)
	d.addMessage("denial", nil)
	d.addChannel("denied", wire.DeniedPrefix+"{tenant}.{code}", "The most recently denied requests, stored in the stream "+wire.DenialStream+".", "denial")
	d.addOperation("denied", "send", "Record a denied request that did not produce an event in the log.", nil)
	var all []string
	for _, e := range events.Types() {
		name := "event." + string(e.Type())
		d.addMessage(name, feedHeadersSchema())
		all = append(all, name)
	}
	d.addChannel("feed", wire.FeedPrefix+"{tenant}.{operation}.{type}", "A feed of every event in the log, stored in the stream "+wire.FeedStream+".", all...)
	d.addOperation("feed", "send", "Publish one event from the log to the feed.", nil)
}

// feedHeadersSchema returns the schema of the headers of a feed message.
func feedHeadersSchema() object {
	text := object{"type": "string"}
	return object{"type": "object",
		"required": []string{"Nats-Msg-Id", "Effectd-Position", "Effectd-Entry-Sha256", "ce-specversion", "ce-id", "ce-type", "ce-source", "ce-time"},
		"properties": object{
			"Nats-Msg-Id": text, "Effectd-Position": generateSchema(reflect.TypeFor[events.Position]()), "Effectd-Entry-Sha256": generateSchema(reflect.TypeFor[events.Digest]()),
			"ce-specversion": object{"const": "1.0"}, "ce-id": text, "ce-type": text, "ce-source": text, "ce-subject": text,
			"ce-time": generateSchema(reflect.TypeFor[events.Instant]()), "ce-datacontenttype": text, "Nats-Trace-Dest": text,
			"traceparent": object{"type": "string", "description": "The trace context of the request that submitted the " +
				"effect, if known."},
		}}
}

// addExecutorChannels adds the channels that executors use.
func (d *document) addExecutorChannels() {
	d.addMessage("request.executor", nil)
	d.addMessage("reply.executor", nil)
	d.addChannel("executor", wire.ExecSubject("{tenant}", "{operation}"), "Requests to executors. The executors share the queue group "+wire.ExecQueue+", so each request is delivered to only one of them.", "request.executor")
	d.addOperation("executor", "send", "Send an effect to one executor, at most once.", d.addReplyChannel("executor", "reply.executor"))
	authority := string(wire.ExecutorAuthority)
	d.addMessage("request."+authority, nil)
	d.addMessage("reply."+authority, nil)
	d.addChannel(authority, wire.AuthoritySubject("{tenant}", "{operation}"), "Requests from executors to check whether "+
		"an effect in progress is still authorized.", "request."+authority)
	d.addOperation(authority, "receive", "Tell an executor whether an effect in progress is still authorized.", d.addReplyChannel(authority, "reply."+authority, "reply.error"))
}
