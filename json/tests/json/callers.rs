//! What an exposed function knows of its caller.

use futures::future::join_all;
use mosaik::{
    CallContext, PeerId,
    functions::Handler,
    json::{Audience, Client, ErrorKind, internal::Verb},
};

use crate::support::{Node, SECOND, parse, simulate};

/// The caller, the client and the name of the token.
type Seen = (PeerId, Option<PeerId>, Option<String>);

/// Serves a function that runs one call at a time, so that others start after a wait.
fn whoami(node: &Node) -> Handler<(), Seen> {
    let host = node.host.clone();
    let handler = node.network.functions().handler().with_function_id("whoami");
    let respond = move |(), call: CallContext| {
        let work = host.sleep(SECOND / 100);
        async move {
            work.await;
            Ok((call.caller().id(), call.client(), call.token_name().map(Into::into)))
        }
    };
    handler.with_max_concurrent(1).serve(respond).unwrap()
}

/// Calls as an HTTP server does for a request with a named token.
async fn call_with_token(client: Client, token: &str) -> Seen {
    client.for_http(Verb::Call, "", Some(token), None).call("whoami", &()).await.unwrap()
}

#[test]
fn json_83_a_handler_gets_its_client_and_a_token_only_from_its_node_or_a_gateway() {
    simulate(|[service, gateway, tool]| async move {
        let [me, listed, other] = [&service, &gateway, &tool].map(|node| node.host.peer_id());
        service
            .serve(service.api().gateways(Audience::only(listed)).with("whoami", whoami(&service)));
        let seen: Seen = tool.client().call("whoami", &()).await.unwrap();
        assert_eq!(seen, (me, Some(other), None));

        let nodes = [&service, &gateway, &tool].repeat(4);
        let tokens = Vec::from_iter((0..nodes.len()).map(|at| at.to_string()));
        let calls = nodes.iter().zip(&tokens).map(|(node, it)| call_with_token(node.client(), it));
        for ((node, token), seen) in nodes.iter().zip(&tokens).zip(join_all(calls).await) {
            let client = node.host.peer_id();
            assert_eq!(seen, (me, Some(client), (client != other).then(|| token.clone())));
        }
    });
}

#[test]
fn json_83_a_client_that_invents_a_token_does_not_get_its_responses() {
    simulate(|[service, gateway, tool]| async move {
        let [listed, other] = [&gateway, &tool].map(|node| node.host.peer_id());
        service
            .serve(service.api().gateways(Audience::only(listed)).with("whoami", whoami(&service)));
        for (node, client) in [(&gateway, listed), (&tool, other), (&service, listed)] {
            let http = node.client().for_http(Verb::Call, "", Some("billing"), None);
            let line = http.request_one("whoami", "call", r#"{"once":"k"}"#).await.unwrap();
            let seen: Seen = serde_json::from_value(parse(&line)["value"].take()).unwrap();
            assert_eq!(seen.1, Some(client));
        }
    });
}

#[test]
fn disc_35_a_caller_shuts_down_without_waiting_for_its_handlers() {
    simulate(|[service, tool]| async move {
        let _handler = whoami(&service);
        let caller = tool.network.functions().caller::<(), Seen, ()>().with_function_id("whoami");
        let caller = caller.build();
        caller.call(()).await.unwrap();
        let began = service.now();
        tool.network.shutdown().await;
        assert!(service.now() - began < SECOND / 4, "{:?}", service.now() - began);
    });
}

#[test]
fn fun_29_no_other_call_has_a_client() {
    simulate(|[service, relay, tool]| async move {
        let _handler = whoami(&service);
        let caller = |node: &Node| {
            let caller = node.network.functions().caller::<(), Seen, ()>();
            caller.with_function_id("whoami").with_own(true).build()
        };
        relay.serve(relay.api().gateways(Audience::anybody()).with("whoami", caller(&relay)));
        assert_eq!(call_with_token(tool.client(), "a").await, (relay.host.peer_id(), None, None));

        service.serve(service.api().with("own", caller(&service)));
        let seen: Seen = tool.client().call("own", &()).await.unwrap();
        assert_eq!(seen.1, Some(tool.host.peer_id()));
        for node in [&service, &tool] {
            assert_eq!(caller(node).call(()).await.unwrap(), (node.host.peer_id(), None, None));
        }
    });
}

#[test]
fn an_exposed_handler_keeps_its_checks_and_is_the_only_one_called() {
    simulate(|[service, other, tool]| async move {
        let _elsewhere = whoami(&other);
        let handler = whoami(&service);
        let guarded =
            service.network.functions().handler().with_function_id("guarded").require(|_| false);
        let guarded = guarded.serve(|(): (), _| async { Ok::<_, ()>(()) }).unwrap();
        service.serve(service.api().with("whoami", &handler).with("guarded", guarded));
        let client = tool.client().with_timeout(5 * SECOND);
        for seen in join_all((0..8).map(|_| client.call::<Seen>("whoami", &()))).await {
            assert_eq!(seen.unwrap().1, Some(tool.host.peer_id()));
        }
        drop(handler);
        for name in ["whoami", "guarded"] {
            let error = client.call::<Seen>(name, &()).await.unwrap_err();
            assert_eq!(error.kind(), ErrorKind::Unavailable, "{error}");
        }
    });
}
