//! A bank teller with an unmodified client-rust and its default options. teller.ts describes its input and output.
use tikv_client::{Result, Transaction, TransactionClient, TransactionOptions};

const OPENING_BALANCE: i64 = 100;

fn balance_of(value: Option<Vec<u8>>) -> i64 {
    value.map_or(OPENING_BALANCE, |bytes| {
        let text = String::from_utf8(bytes).unwrap();
        text.split(' ').next().unwrap().parse().unwrap()
    })
}

async fn transfer(txn: &mut Transaction, args: &[String]) -> Result<String> {
    let amount: i64 = args[2].parse().unwrap();
    let source = balance_of(txn.get_for_update(args[0].clone()).await?);
    if source < amount {
        return Ok("0".into());
    }
    let target = balance_of(txn.get_for_update(args[1].clone()).await?);
    txn.put(args[0].clone(), (source - amount).to_string()).await?;
    txn.put(args[1].clone(), (target + amount).to_string()).await?;
    Ok("1".into())
}

async fn audit(txn: &mut Transaction, keys: &[String]) -> Result<String> {
    let mut balances = vec![];
    for key in keys {
        balances.push(balance_of(txn.get(key.clone()).await?).to_string());
    }
    Ok(balances.join(" "))
}

async fn serve(client: &TransactionClient, command: &str, args: &[String]) -> Result<String> {
    let mut txn = client.begin_with_options(TransactionOptions::default()).await?;
    let result = match command {
        "transfer" => transfer(&mut txn, args).await,
        _ => audit(&mut txn, args).await,
    };
    if result.is_err() {
        txn.rollback().await?;
        return result;
    }
    Ok(match txn.commit().await {
        Ok(_) => format!("ok {}", result?),
        Err(error) => format!("unknown {error:?}"),
    })
}

fn main() {
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let endpoints: Vec<String> = std::env::args().skip(1).collect();
    let client = runtime.block_on(TransactionClient::new(endpoints)).unwrap();
    for line in std::io::stdin().lines() {
        let words: Vec<String> = line.unwrap().split(' ').map(String::from).collect();
        let client = client.clone();
        runtime.spawn(async move {
            let answer = serve(&client, &words[1], &words[2..]).await;
            println!("{} {}", words[0], answer.unwrap_or_else(|error| format!("fail {error:?}")));
        });
    }
}
