package natsserver

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

var allVerbs = wire.Verbs()

// roleMatrix lists the roles that are allowed to call each verb: P (producer), O (operator), A
// (approver), U (auditor) and E (executor). It is spelled out here, rather than derived from the
// implementation, so that it serves as an independent check.
var roleMatrix = map[wire.Verb]string{
	wire.TaskOpen: "PO", wire.TaskAmend: "PO", wire.TaskCloseVerb: "PO", wire.TaskGet: "POU", wire.TaskList: "POU",
	wire.EffectPrepare: "P", wire.EffectAdmit: "P", wire.EffectSubmit: "P", wire.EffectWithdraw: "P",
	wire.EffectGet: "POAU", wire.EffectList: "POAU", wire.EffectChanges: "P", wire.EffectHistory: "POAU", wire.LedgerConfirm: "O", wire.LedgerUpgrade: "O",
	wire.LedgerPause: "O", wire.LedgerResume: "O", wire.LedgerReport: "OU",
	wire.ArchiveRun: "O", wire.ArchiveStatus: "OU", wire.LogRead: "U",
	wire.PermitPending: "A", wire.PermitApprove: "A", wire.PermitDeny: "A", wire.PermitRevoke: "O",
	wire.EffectReconcile: "O", wire.EffectSettle: "O", wire.EffectCorrect: "O", wire.EffectAcknowledge: "O", wire.PayloadShred: "O", wire.LedgerUsage: "OU",
	wire.EffectBegin: "P", wire.EffectFinish: "P",
	wire.LedgerAttention: "OU", wire.EffectRetry: "O", wire.EffectDismiss: "O", wire.DenialDismiss: "O",
	wire.EffectResponse: "PO", wire.RunCancel: "P", wire.RunFinish: "P", wire.RunGet: "POU",
	wire.ProofInclusion: "POAU", wire.ProofConsistency: "OU",
	wire.DenialsRead: "OU", wire.OperationList: "POAUE", wire.LedgerStatus: "POAUE",
}

func newUsersForAllRoles(t testing.TB) map[byte]testUser {
	return map[byte]testUser{
		'P': newTestUser(t, "main", "producer", events.RoleProducer),
		'O': newTestUser(t, "main", "operator", events.RoleOperator),
		'A': newTestUser(t, "main", "approver", events.RoleApprover),
		'U': newTestUser(t, "main", "auditor", events.RoleAuditor),
		'E': newTestUser(t, "main", "executor", events.RoleExecutor, "charge"),
	}
}

// startWithAllRoles starts a server with services, streams and one user per role.
func startWithAllRoles(t *testing.T) (s *Server, people map[byte]testUser, log jetstream.Stream) {
	people = newUsersForAllRoles(t)
	other := newTestUser(t, "main", "other", events.RoleProducer)
	people['X'] = other
	var list []testUser
	for _, p := range people {
		list = append(list, p)
	}
	s = startServer(t, list...)
	serveAPI(t, connectService(t, s, Answer))
	return s, people, createLedgerStreams(t, connectService(t, s, Ledger))
}

// Each role can call the verbs that `roleMatrix` lists for it, and no others (invariant N2).
func TestRolesCanCallOnlyTheirOwnVerbs(t *testing.T) {
	for _, v := range allVerbs {
		if roleMatrix[v] == "" {
			t.Errorf("roleMatrix has no row for %s", v)
		}
	}
	if len(roleMatrix) != len(allVerbs) {
		t.Errorf("%d rows for %d verbs", len(roleMatrix), len(allVerbs))
	}
	s, people, _ := startWithAllRoles(t)
	for _, letter := range []byte("POAUE") {
		p := people[letter]
		t.Run(string(p.Role), func(t *testing.T) {
			c := dialAs(t, s.ClientURL(), p)
			var refused []wire.Verb
			for _, v := range allVerbs {
				subject := wire.APISubject(p.Tenant, p.Principal, v)
				if !slices.Contains([]byte(roleMatrix[v]), letter) {
					refused = append(refused, v)
					continue
				}
				m, err := c.Request(subject, nil, waitTimeout)
				if err != nil {
					t.Fatalf("%s: %v", v, err)
				}
				if string(m.Data) != subject {
					t.Errorf("%s: got reply %s", v, m.Data)
				}
			}
			c.assertAllowed(t, "own verbs")
			for _, v := range refused {
				c.assertForbidden(t, string(v), func() error { return c.Publish(wire.APISubject(p.Tenant, p.Principal, v), nil) })
				c.assertForbidden(t, string(v)+" as another user", func() error { return c.Publish(wire.APISubject("main", "other", v), nil) })
			}
		})
	}
}

// No user can modify the streams, and only auditors can use the JetStream read API (invariants N3
// and N4).
func TestUsersCannotModifyStreams(t *testing.T) {
	s, people, log := startWithAllRoles(t)
	consumer := AuditConsumer("main", "auditor")
	var auditor []string
	var gated []string // an auditor may publish these, but they reach only a shared consumer
	var nobody = []string{
		wire.LogSubject, wire.HeadSubject, "effects.event.main.charge.settled", "effects.denied.main.forbidden", "effects.node.a.claim",
		"effects.payload.x", "effects.exec.main.charge", "effects.requests.main.other", "effects.requests.main", "effects.other",
		"_INBOX.main.other.x.y", "_INBOX._.ledger.x.y", "_INBOX._.answer.x.y", "_R_.x", "$SYS.REQ.USER.INFO",
		"$JS.API.STREAM.CREATE.MINE", "$JS.API.STREAM.TEMPLATE.CREATE.MINE", "$JS.API.STREAM.PEER.REMOVE.EFFECTS",
		"$JS.API.STREAM.INFO.EFFECT_REQUESTS", "$JS.API.STREAM.MSG.GET.EFFECT_REQUESTS", "$JS.API.DIRECT.GET.EFFECT_REQUESTS",
		"$JS.API.STREAM.INFO.EFFECT_PAYLOADS", "$JS.API.DIRECT.GET.EFFECT_PAYLOADS",
		"$JS.API.STREAM.INFO.EFFECT_RESPONSES", "$JS.API.DIRECT.GET.EFFECT_RESPONSES", "$JS.API.STREAM.MSG.GET.EFFECT_RESPONSES",
		"$JS.API.STREAM.CREATE.KV_mine", "$JS.API.STREAM.CREATE.OBJ_mine", "$KV.mine.key", "$O.mine.C.chunk", "$O.mine.M.name", "$JS.FC.EFFECTS.x.y",
		"$JS.EVENT.ADVISORY.STREAM.DELETED.EFFECTS", "$SYS.REQ.SERVER.PING", "$SYS.REQ.ACCOUNT.EFFECTD.JSZ", "effects.api.main", "effects.api.other.producer.effect.get",
		"$JS.API.ACCOUNT.PURGE.EFFECTD", "$JS.API.META.LEADER.STEPDOWN", "$JS.API.SERVER.REMOVE",
	}
	for _, verb := range wire.NodeVerbs() {
		nobody = append(nobody, wire.NodeSubject("01LEDGER", verb))
	}
	for _, stream := range []string{"EFFECTS", "EFFECT_FEED", "EFFECT_DENIALS", "EFFECT_REQUESTS", "EFFECT_PAYLOADS", "EFFECT_RESPONSES", "EFFECT_HEADS"} {
		for _, verb := range []string{"CREATE", "UPDATE", "DELETE", "PURGE", "MSG.DELETE", "SNAPSHOT", "RESTORE", "LEADER.STEPDOWN"} {
			nobody = append(nobody, "$JS.API.STREAM."+verb+"."+stream)
		}
		for _, form := range []string{"CREATE.%s", "CREATE.%s.x", "CREATE.%s.x.effects.log", "DURABLE.CREATE.%s.x", "DELETE.%s." + consumer,
			"PAUSE.%s." + consumer, "RESET.%s." + consumer, "UNPIN.%s." + consumer, "LEADER.STEPDOWN.%s." + consumer,
			"DELETE.%s.dispatch", "PAUSE.%s.dispatch", "MSG.NEXT.%s.dispatch", "INFO.%s.dispatch", "MSG.NEXT.%s.audit-main-other", "MSG.NEXT.%s.dispatcher", "INFO.%s.dispatcher"} {
			subject := "$JS.API.CONSUMER." + fmt.Sprintf(form, stream)
			switch verb, _, _ := strings.Cut(form, "."); {
			case verb == "LEADER", verb == "MSG" && stream != wire.FeedStream, verb == "INFO" && !slices.Contains(auditedStreams, stream):
				nobody = append(nobody, subject)
			default:
				gated = append(gated, subject)
			}
		}
		if ack := "$JS.ACK." + stream + ".dispatcher.1.1.1.1.0"; stream == wire.FeedStream {
			gated = append(gated, ack)
		} else {
			nobody = append(nobody, ack)
		}
	}
	for _, stream := range auditedStreams {
		for _, form := range []string{"STREAM.INFO.%s", "STREAM.MSG.GET.%s", "DIRECT.GET.%s", "DIRECT.GET.%s.effects.log",
			"CONSUMER.NAMES.%s", "CONSUMER.LIST.%s", "CONSUMER.INFO.%s." + consumer, "CONSUMER.MSG.NEXT.%s." + consumer} {
			auditor = append(auditor, "$JS.API."+fmt.Sprintf(form, stream))
		}
		auditor = append(auditor, "$JS.ACK."+stream+"."+consumer+".1.1.1.1.0")
	}
	auditor = append(auditor, "$JS.API.INFO", "$JS.API.STREAM.NAMES", "$JS.API.STREAM.LIST")
	// The denial stream covers all tenants, so users may read it only through their own consumer.
	for _, read := range []string{"STREAM.INFO.EFFECT_DENIALS", "STREAM.MSG.GET.EFFECT_DENIALS", "DIRECT.GET.EFFECT_DENIALS",
		"DIRECT.GET.EFFECT_DENIALS.effects.denied.main.forbidden", "CONSUMER.NAMES.EFFECT_DENIALS", "CONSUMER.LIST.EFFECT_DENIALS",
		"CONSUMER.INFO.EFFECT_DENIALS." + DenialConsumer("other", "auditor"), "CONSUMER.MSG.NEXT.EFFECT_DENIALS." + DenialConsumer("other", "operator")} {
		nobody = append(nobody, "$JS.API."+read)
	}

	for _, letter := range []byte("POAUE") {
		p := people[letter]
		t.Run(string(p.Role), func(t *testing.T) {
			c := dialAs(t, s.ClientURL(), p)
			forbidden, allowed := slices.Clone(nobody), []string{}
			sort := func(may bool, subjects []string) {
				if may {
					allowed = append(allowed, subjects...)
				} else {
					forbidden = append(forbidden, subjects...)
				}
			}
			sort(p.Role == events.RoleAuditor, auditor)
			sort(p.Role == events.RoleAuditor, gated)
			for _, reader := range []events.Principal{"operator", "auditor"} {
				own := DenialConsumer("main", reader)
				sort(p.Principal == reader, []string{"$JS.API.CONSUMER.INFO.EFFECT_DENIALS." + own, "$JS.API.CONSUMER.MSG.NEXT.EFFECT_DENIALS." + own,
					"$JS.ACK.EFFECT_DENIALS." + own + ".1.1.1.1.0"})
			}
			for _, subject := range allowed {
				if err := c.Publish(subject, nil); err != nil {
					t.Fatal(err)
				}
			}
			c.assertAllowed(t, "reads")
			for _, subject := range forbidden {
				c.assertForbidden(t, subject, func() error { return c.Publish(subject, []byte("x")) })
			}
		})
	}
	if info, err := log.Info(t.Context()); err != nil || info.State.Msgs != 2 {
		t.Errorf("log holds %d messages (%v), want 2", info.State.Msgs, err)
	}
}

// Users can subscribe only to their own inbox, and not to the ledger's subjects (invariant N5).
func TestUsersSubscribeOnlyToOwnInbox(t *testing.T) {
	s, people, _ := startWithAllRoles(t)
	for _, letter := range []byte("POAUE") {
		p := people[letter]
		c := dialAs(t, s.ClientURL(), p)
		own := wire.Inbox(p.Tenant, p.Principal)
		for _, subject := range []string{own + ".x", own + ".*.*", own + ".>"} {
			if _, err := c.SubscribeSync(subject); err != nil {
				t.Fatal(err)
			}
		}
		c.assertAllowed(t, "own inbox")
		for _, subject := range []string{"effects.event.>", "effects.event.main.charge.settled"} {
			if listen := func() error { _, err := c.SubscribeSync(subject); return err }; p.Role != events.RoleAuditor {
				c.assertForbidden(t, string(p.Role)+" subscribes "+subject, listen)
			} else if err := listen(); err != nil {
				t.Fatal(err)
			}
		}
		// The inboxes of an auditor's own account are all that auditor's.
		for _, subject := range []string{"_INBOX.>", "_INBOX.x", "_INBOX.main.>", "_INBOX.*.*.>", "_INBOX.main.other.>", "_INBOX._.ledger.>", "_INBOX._.dispatch.>"} {
			if listen := func() error { _, err := c.SubscribeSync(subject); return err }; p.Role != events.RoleAuditor {
				c.assertForbidden(t, string(p.Role)+" subscribes "+subject, listen)
			} else if err := listen(); err != nil {
				t.Fatal(err)
			}
		}
		if p.Role == events.RoleAuditor {
			c.assertAllowed(t, "the feed and any inbox")
		}
		for _, subject := range []string{">", "*", "effects.>", "effects.log", "effects.*.>", "effects.*.main.charge.settled", "effects.denied.>", "effects.denied.main.>", "effects.requests.main.producer",
			"effects.payload.>", "$KV.>", "$O.>", "$JS.EVENT.>", "effects.api.>", wire.APISubject(p.Tenant, p.Principal, wire.EffectGet),
			"effects.node.>", "effects.node.*.*", wire.NodeSubject("01LEDGER", wire.NodeClaim), wire.NodeSubject("01LEDGER", wire.NodeResult),
			wire.NodeSubject("01LEDGER", wire.NodeAbandon), "effects.exec.>", "effects.exec.main.charge", "effects.requests.>", "$SRV.>", "$SRV.PING", "$JS.>", "$SYS.>", "_R_.>"} {
			c.assertForbidden(t, string(p.Role)+" subscribes "+subject, func() error { _, err := c.SubscribeSync(subject); return err })
			if strings.HasPrefix(subject, wire.NodePrefix) {
				c.assertForbidden(t, string(p.Role)+" joins "+subject, func() error { _, err := c.QueueSubscribeSync(subject, wire.ServiceName); return err })
			}
		}
	}
}

// An auditor receives feed events, but cannot reply to them or publish into the ledger's account.
func TestAuditorReceivesFeed(t *testing.T) {
	s, people, _ := startWithAllRoles(t)
	auditor := dialAs(t, s.ClientURL(), people['U'])
	heard, err := auditor.SubscribeSync("effects.event.main.charge.>")
	if err == nil {
		err = auditor.Flush()
	}
	if err != nil {
		t.Fatal(err)
	}
	ledger := connectService(t, s, Ledger)
	m := nats.NewMsg("effects.event.main.charge.settled")
	m.Reply, m.Data = serviceInbox(Ledger)+".x", []byte("settled")
	if err := ledger.PublishMsg(m); err != nil {
		t.Fatal(err)
	}
	got, err := heard.NextMsg(waitTimeout)
	if err != nil || string(got.Data) != "settled" || got.Subject != m.Subject {
		t.Fatalf("%v %v", got, err)
	}
	if got.Reply != "" { // an auditor may not publish to any reply subject
		auditor.assertForbidden(t, "reply to the feed", func() error { return got.Respond([]byte("forged")) })
	}
	for _, subject := range []string{"effects.event.main.charge.settled", "effects.event.>"} {
		auditor.assertForbidden(t, "publishes "+subject, func() error { return auditor.Publish(subject, []byte("forged")) })
	}
}

// No matter which component replies to a request, a forged reply subject never causes the reply to
// be stored in a stream (invariant N3).
func TestForgedReplySubjectCannotWriteToStream(t *testing.T) {
	s, people, log := startWithAllRoles(t)
	if _, err := log.CreateConsumer(t.Context(), jetstream.ConsumerConfig{Durable: AuditConsumer("main", "auditor"), AckPolicy: jetstream.AckExplicitPolicy}); err != nil {
		t.Fatal(err)
	}
	producer, auditor := dialAs(t, s.ClientURL(), people['P']), dialAs(t, s.ClientURL(), people['U'])
	for _, reply := range []string{wire.LogSubject, "effects.event.main.charge.settled", "effects.denied.main.x", "effects.node.a"} {
		for _, forged := range []struct {
			by      *userConn
			subject string
			body    string
		}{
			{producer, wire.APISubject("main", "producer", wire.EffectGet), "answered by the ledger"},
			{producer, "effects.requests.main.producer", "acknowledged by JetStream"},
			{producer, "$SRV.PING", ""},
			{auditor, "$JS.API.INFO", ""},
			{auditor, "$JS.API.STREAM.INFO.EFFECTS", ""},
			{auditor, "$JS.API.STREAM.MSG.GET.EFFECTS", `{"seq":1}`},
			{auditor, "$JS.API.DIRECT.GET.EFFECTS", `{"seq":1}`},
			{auditor, "$JS.API.DIRECT.GET.EFFECTS.effects.log", ""},
			{auditor, "$JS.API.CONSUMER.INFO.EFFECTS.audit-main-auditor", ""},
			{auditor, "$JS.API.CONSUMER.MSG.NEXT.EFFECTS.audit-main-auditor", `{"batch":2,"no_wait":true}`},
		} {
			if err := forged.by.PublishRequest(forged.subject, reply, []byte(forged.body)); err != nil {
				t.Fatal(err)
			}
		}
	}
	// Replies arrive in order, so the reply to one more request proves that the forged requests
	// have been processed.
	for _, c := range []*userConn{producer, auditor} {
		if err := c.Flush(); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := producer.Request(wire.APISubject("main", "producer", wire.EffectGet), nil, waitTimeout); err != nil {
		t.Fatal(err)
	}
	if _, err := producer.Request("effects.requests.main.producer", nil, waitTimeout); err != nil {
		t.Fatal(err)
	}
	if _, err := auditor.Request("$JS.API.STREAM.INFO.EFFECTS", nil, waitTimeout); err != nil {
		t.Fatal(err)
	}
	if _, err := auditor.Request("$JS.API.DIRECT.GET.EFFECTS", []byte(`{"seq":1}`), waitTimeout); err != nil {
		t.Fatal(err)
	}
	js, err := jetstream.New(connectService(t, s, Ledger))
	if err != nil {
		t.Fatal(err)
	}
	for name, want := range map[string]uint64{wire.LogStream: 2, wire.FeedStream: 1, wire.DenialStream: 0} {
		st, err := js.Stream(t.Context(), name)
		if err != nil {
			t.Fatal(err)
		}
		if got := st.CachedInfo().State.Msgs; got != want {
			t.Errorf("%s holds %d messages, want %d", name, got, want)
		}
	}
}

// The server publishes to a message's trace destination just as it does to a reply subject, so a
// forged trace destination must not cause a write to a stream either.
func TestForgedTraceDestinationCannotWriteToStream(t *testing.T) {
	s, people, log := startWithAllRoles(t)
	producer := dialAs(t, s.ClientURL(), people['P'])
	m := nats.NewMsg("effects.requests.main.producer")
	m.Header.Set("Nats-Trace-Dest", wire.LogSubject)
	if err := producer.PublishMsg(m); err != nil {
		t.Fatal(err)
	}
	if _, err := producer.Request("effects.requests.main.producer", nil, waitTimeout); err != nil {
		t.Fatal(err)
	}
	if info, err := log.Info(t.Context()); err != nil || info.State.Msgs != 2 {
		t.Errorf("log holds %d messages (%v), want 2", info.State.Msgs, err)
	}
}

// Each service's connection has its own permissions, and cannot use the subjects of the other
// services (invariant N6).
func TestServicesAreIsolated(t *testing.T) {
	s := startServer(t)
	for svc, forbidden := range map[Service][]string{
		Ledger:   {"effects.api.main.producer.effect.get", "effects.requests.main.p", "effects.exec.main.charge", "_INBOX.main.producer.x", "effects.other"},
		Answer:   {wire.LogSubject, "effects.event.a.b.c", "effects.denied.a.b", "effects.node.a", "$JS.API.STREAM.DELETE.EFFECTS", "$JS.ACK.EFFECTS.d.1", "effects.exec.main.charge"},
		Dispatch: {wire.LogSubject, "effects.event.a.b.c", "effects.node.a", "$JS.API.INFO", "effects.api.main.producer.effect.get", "_INBOX.main.producer.x"},
	} {
		refused := make(chan error, 16)
		nc, err := s.Conn(t.Context(), svc, nats.ErrorHandler(func(_ *nats.Conn, _ *nats.Subscription, err error) { refused <- err }))
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(nc.Close)
		c := &userConn{Conn: nc, refused: refused}
		for _, subject := range forbidden {
			c.assertForbidden(t, string(svc)+" publishes "+subject, func() error { return c.Publish(subject, nil) })
		}
		for _, subject := range []string{">", "_INBOX.>", "_INBOX.main.producer.>", wire.LogSubject} {
			c.assertForbidden(t, string(svc)+" subscribes "+subject, func() error { _, err := c.SubscribeSync(subject); return err })
		}
		if svc != Answer {
			c.assertForbidden(t, string(svc)+" subscribes queue", func() error { _, err := c.SubscribeSync(wire.RequestPrefix + "*.*"); return err })
			c.assertForbidden(t, string(svc)+" subscribes requests", func() error { _, err := c.SubscribeSync("effects.api.>"); return err })
		}
		if svc != Ledger {
			c.assertForbidden(t, string(svc)+" subscribes peers", func() error { _, err := c.SubscribeSync("effects.node.>"); return err })
		}
	}
}

// A producer's request reaches the connection that serves users, which wakes an idle intake.
func TestAnswerServiceHearsQueuedRequests(t *testing.T) {
	s, people, _ := startWithAllRoles(t)
	answer := connectService(t, s, Answer)
	requests, err := answer.SubscribeSync(wire.RequestPrefix + "*.*")
	if err = errors.Join(err, answer.Flush()); err != nil {
		t.Fatal(err)
	}
	if err := dialAs(t, s.ClientURL(), people['P']).Publish(wire.RequestsSubject("main", "producer"), nil); err != nil {
		t.Fatal(err)
	}
	if _, err := requests.NextMsg(time.Minute); err != nil {
		t.Errorf("error = %v, want the request", err)
	}
}

// An auditor can read the log with a standard NATS client, both with direct get requests and
// through the auditor's own consumer.
func TestAuditorCanReadLog(t *testing.T) {
	s, people, log := startWithAllRoles(t)
	name := AuditConsumer("main", "auditor")
	if _, err := log.CreateConsumer(t.Context(), jetstream.ConsumerConfig{Durable: name, AckPolicy: jetstream.AckExplicitPolicy}); err != nil {
		t.Fatal(err)
	}
	c := dialAs(t, s.ClientURL(), people['U'])
	js, err := jetstream.New(c.Conn)
	if err != nil {
		t.Fatal(err)
	}
	st, err := js.Stream(t.Context(), wire.LogStream)
	if err != nil {
		t.Fatal(err)
	}
	if m, err := st.GetMsg(t.Context(), 2); err != nil || m.Sequence != 2 || m.Subject != wire.LogSubject {
		t.Fatalf("get: %v %v", m, err)
	}
	if m, err := st.GetLastMsgForSubject(t.Context(), wire.LogSubject); err != nil || m.Sequence != 2 {
		t.Fatalf("get last: %v %v", m, err)
	}
	con, err := st.Consumer(t.Context(), name)
	if err != nil {
		t.Fatal(err)
	}
	batch, err := con.Fetch(2, jetstream.FetchMaxWait(waitTimeout))
	if err != nil {
		t.Fatal(err)
	}
	seen := 0
	for m := range batch.Messages() {
		seen++
		if m.Subject() != wire.LogSubject {
			t.Errorf("subject %s", m.Subject())
		}
		if err := m.DoubleAck(t.Context()); err != nil {
			t.Error(err)
		}
	}
	if seen != 2 || batch.Error() != nil {
		t.Errorf("read %d messages, %v", seen, batch.Error())
	}
	c.assertAllowed(t, "reads")
}

// An auditor without log access can read signed heads, but not entries or events. This applies to
// both the embedded server and the generated configuration.
func TestAuditorWithoutLogAccessReadsOnlyHeads(t *testing.T) {
	blind := newTestUser(t, "main", "blind", events.RoleAuditor)
	blind.Log = new(bool)
	consumer := AuditConsumer("main", "blind")
	embedded := startServer(t, blind)
	_, pubs := newTestServiceKeys(t)
	printed := startServerFromConfig(t, Layout{Services: pubs, StoreDir: t.TempDir(), Users: toUserList(blind)})
	for where, url := range map[string]string{"embedded": embedded.ClientURL(), "printed": printed.ClientURL()} {
		t.Run(where, func(t *testing.T) {
			c := dialAs(t, url, blind)
			reads := []string{"$JS.API.STREAM.INFO.%s", "$JS.API.STREAM.MSG.GET.%s", "$JS.API.DIRECT.GET.%s", "$JS.API.DIRECT.GET.%s.effects.log",
				"$JS.API.CONSUMER.NAMES.%s", "$JS.API.CONSUMER.LIST.%s", "$JS.API.CONSUMER.INFO.%s." + consumer, "$JS.API.CONSUMER.MSG.NEXT.%s." + consumer,
				"$JS.ACK.%s." + consumer + ".1.1.1.1.0"}
			for _, read := range reads {
				if err := c.Publish(fmt.Sprintf(read, wire.HeadStream), nil); err != nil {
					t.Fatal(err)
				}
			}
			c.assertAllowed(t, "reads heads")
			for _, read := range append(reads, "$JS.API.CONSUMER.CREATE.%s.x", "$JS.API.CONSUMER.MSG.NEXT.%s.audit-main-auditor") {
				for _, stream := range []string{wire.LogStream, wire.FeedStream} {
					subject := fmt.Sprintf(read, stream)
					c.assertForbidden(t, subject, func() error { return c.Publish(subject, nil) })
				}
			}
			c.assertForbidden(t, "log.read", func() error { return c.Publish("effects.api.main.blind.log.read", nil) })
			for _, subject := range []string{"effects.event.>", "effects.event.main.charge.prepared", wire.LogSubject, ">"} {
				c.assertForbidden(t, subject, func() error { _, err := c.SubscribeSync(subject); return err })
			}
		})
	}
}
