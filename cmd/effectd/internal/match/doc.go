// Package match compares an operation's effects with the statement of its service.
//
// Invariants:
//
//	T1  An unknown effect is resolvable only if exactly one payment on the statement has its key and
//	    its amount, and no other effect that was or may have been performed has that key.
//	T2  A missing row proves nothing, so no class means that an effect did not happen.
//	T3  Every row belongs to exactly one finding, and the order of the rows does not change a class.
//	T4  A period never hides an effect from a row. It only limits which effects are expected.
//	T5  A step or business key can recur, so its row resolves nothing if a date, another operation or a
//	    restore suggests that it is another payment.
package match
