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
package servicetest
