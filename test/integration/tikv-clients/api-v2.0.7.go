// What differs in the API of client-go v2.0.7.
package main

import (
	"github.com/tikv/client-go/v2/tikv"
	"github.com/tikv/client-go/v2/txnkv"
)

func bytesOf(value []byte) []byte { return value }

func reverseFrom(txn *txnkv.KVTxn, end []byte) (tikv.Iterator, error) { return txn.IterReverse(end) }
