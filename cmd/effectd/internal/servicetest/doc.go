// Package servicetest tests effectd's contracts against the services that they describe. It
// contains only tests.
//
// The tests in the default tier compare rendered requests with the providers' documentation, and
// check how the bundled contracts interpret responses.
//
// The tests in the system tier run the effectd binary against real third-party servers, which are
// installed by .ci/services and listen on the loopback interface. For each server, the tests check
// that:
//
//   - an effect can succeed;
//   - an effect becomes unknown if its response is lost;
//   - a query then settles the effect correctly, if the server supports queries;
//   - no request reaches the server twice.
//
// The soak tier also runs whole backlogs against a bank that keeps its own record.
//
// A file with tests of these two tiers, or with their helpers, needs `//go:build system || soak`.
//
// # A lossy path
//
// TestPaymentsOverALossyPathAreMadeOnce sends 1,000 payments through a network that drops packets,
// a cache that keeps 404s, and a router that answers for an absent bank. It kills the node four
// times while requests are in its sockets. The bank does not detect duplicates.
//
// # Returned payouts
//
// TestPayoutTableEqualsBankRecord runs the producer and the operation of docs/start/payouts.md with
// 1,000 payouts and their mails. It kills the node and the producer twice each, and compares the
// producer's table, the task and the feed with the bank's record.
//
// # A total loss
//
// TestTotalLossEndsInTheBanksRecord loses a node's disk with 200 payments in the gap, and runs only the
// commands that are printed. It compares the producer's results and the task with the bank's record.
//
// # A quarter of invoices
//
// Two tests each pay 900 invoices at a bank that keeps its own record, and does not detect
// duplicates. Their users know only what real ones would, and follow what is printed. Each test
// logs how often its situations occurred, and fails if one never did.
//
//	go test -tags soak -timeout 0 -v -artifacts -run TestQuarter ./cmd/effectd/internal/servicetest
//
// They differ in their requests:
//
//   - In TestQuarterWithCorrections, the requests come from the three libraries, the queue, an
//     outbox and commands. They meet corrections during throttling, a wrong URL, a full budget, a
//     pause, a mistaken policy and `kill -9`.
//   - In TestQuarterFromFiles, the requests come from a clerk's spreadsheets, with `/`, `%` and
//     accents in the names. They meet a bad file and then a good one, respelled suppliers,
//     corrections under a wrong step name, and corrections after a restore.
//
// The system tier runs the second test with 120 invoices. After a failure, `-artifacts` keeps the
// clerk's terminal. It does not test a supplier that is respelled in the first file after a
// restore: the ledger then has only the listed key, which stops one spelling.
//
// # The Helm chart
//
// The soak tier runs `helm lint`, and installs and upgrades the chart with Helm 4.2 on
// kube-apiserver 1.34, which admits its pods under the restricted Pod Security level.
//
// Another test takes the place of the controllers and the kubelet. It runs the rendered command,
// environment and probes as user 65532, with the image as a read-only root, and with read-only
// volumes of symbolic links that it updates as the kubelet does. The backup is in MinIO.
//
//   - One node, with TLS: a crash and a moved volume; a lost volume with a mistyped prefix, an
//     unreachable store or a wrong root key, none of which creates a ledger; and a restore.
//   - A rolled-back volume, which the printed commands recover beside the node, and `archive
//     enable` in maintenance.
//   - Three nodes on three NATS servers: a simultaneous first start. Under a load of protected
//     payments: rolling updates, replacing each node, a policy change, rotating `heads`, `payloads`
//     and the root key, a rollback and a crash. No payment is refused or sent twice. Finally, a
//     restore to new servers.
//
// docs/verification.md lists what these tests do not cover.
package servicetest
