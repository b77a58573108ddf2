// A bank teller with the pessimistic transactions of an unmodified client-go. teller.ts describes its input and output.
package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"math/rand"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/pingcap/log"
	tikverr "github.com/tikv/client-go/v2/error"
	"github.com/tikv/client-go/v2/kv"
	"github.com/tikv/client-go/v2/txnkv"
	"go.uber.org/zap/zapcore"
)

const (
	openingBalance = 100
	lockWaitMs     = 20000
	conflictsMax   = 20
)

var (
	ctx    = context.Background()
	client *txnkv.Client
)

func balanceOf(value []byte) int {
	balance := openingBalance
	fmt.Sscan(string(value), &balance)
	return balance
}

func begin() (*txnkv.KVTxn, error) {
	txn, err := client.Begin()
	if err == nil {
		txn.SetPessimistic(true)
		txn.SetEnableAsyncCommit(rand.Intn(2) == 0)
		txn.SetEnable1PC(rand.Intn(2) == 0)
	}
	return txn, err
}

// Locks an account and returns its balance. After a conflict, it tries again with a newer timestamp.
func lock(txn *txnkv.KVTxn, key string) (int, error) {
	for conflicts := 0; ; conflicts++ {
		now, err := client.GetTimestamp(ctx)
		if err != nil {
			return 0, err
		}
		request := kv.NewLockCtx(now, lockWaitMs, time.Now())
		request.InitReturnValues(1)
		err = txn.LockKeys(ctx, request, []byte(key))
		if err == nil || !tikverr.IsErrWriteConflict(err) || conflicts == conflictsMax {
			return balanceOf(request.Values[key].Value), err
		}
	}
}

func transfer(from, to string, amount int) (string, any) {
	txn, err := begin()
	if err != nil {
		return "fail", err
	}
	defer txn.Rollback()
	source, err := lock(txn, from)
	if err != nil {
		return "fail", err
	}
	if source < amount {
		return "ok", 0
	}
	target, err := lock(txn, to)
	if err != nil {
		return "fail", err
	}
	txn.Set([]byte(from), []byte(strconv.Itoa(source-amount)))
	txn.Set([]byte(to), []byte(strconv.Itoa(target+amount)))
	if err := txn.Commit(ctx); err != nil {
		return "unknown", err
	}
	return "ok", 1
}

func audit(keys []string) (string, any) {
	txn, err := client.Begin()
	if err != nil {
		return "fail", err
	}
	defer txn.Rollback()
	balances := []string{}
	for _, key := range keys {
		entry, err := txn.Get(ctx, []byte(key))
		if err != nil && !tikverr.IsErrNotFound(err) {
			return "fail", err
		}
		balances = append(balances, strconv.Itoa(balanceOf(entry.Value)))
	}
	return "ok", strings.Join(balances, " ")
}

// One transaction for each key locks it, and then the next key. The result is the number of victims, the length of the reported
// cycle, and the milliseconds until the report.
func deadlock(keys []string) (string, any) {
	txns := make([]*txnkv.KVTxn, len(keys))
	for i, key := range keys {
		var err error
		if txns[i], err = begin(); err == nil {
			_, err = lock(txns[i], key)
		}
		if err != nil {
			return "fail", err
		}
	}
	started := time.Now()
	results := make(chan error)
	for i, txn := range txns {
		go func() {
			_, err := lock(txn, keys[(i+1)%len(keys)])
			results <- err
			txn.Rollback()
		}()
	}
	victims, length, tookMs := 0, 0, int64(0)
	for range txns {
		var found *tikverr.ErrDeadlock
		if err := <-results; errors.As(err, &found) {
			victims, length, tookMs = victims+1, len(found.WaitChain), time.Since(started).Milliseconds()
		} else if err != nil {
			return "fail", err
		}
	}
	return "ok", fmt.Sprint(victims, length, tookMs)
}

func serve(command string, args []string) (string, any) {
	switch command {
	case "transfer":
		amount, _ := strconv.Atoi(args[2])
		return transfer(args[0], args[1], amount)
	case "deadlock":
		return deadlock(args)
	default:
		return audit(args)
	}
}

func main() {
	log.SetLevel(zapcore.FatalLevel)
	var err error
	if client, err = txnkv.NewClient(os.Args[1:]); err != nil {
		panic(err)
	}
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		words := strings.Fields(lines.Text())
		go func() {
			outcome, result := serve(words[1], words[2:])
			fmt.Println(words[0], outcome, strings.ReplaceAll(fmt.Sprint(result), "\n", " "))
		}()
	}
}
