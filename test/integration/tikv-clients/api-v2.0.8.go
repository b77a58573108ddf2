// What differs in the API of client-go v2.0.8.
package main

import (
	"github.com/tikv/client-go/v2/kv"
	"github.com/tikv/client-go/v2/tikv"
	"github.com/tikv/client-go/v2/txnkv"
)

func bytesOf(value kv.ValueEntry) []byte { return value.Value }

func reverseFrom(txn *txnkv.KVTxn, end []byte) (tikv.Iterator, error) {
	return txn.IterReverse(end, nil)
}
