// Package testnode has the fixtures that the tests of a whole node share. Most tests begin with a
// running ledger and a payment service:
//
//	s := testnode.NewService(t)
//	r := testnode.Start(t, s)
//
// The tests are in the packages effecttest, clustertest and recoverytest. A helper that only one of
// them needs belongs there.
package testnode
