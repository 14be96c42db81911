//! Every released public path of fed-node; the tests do not compile if one is removed. `make semver` also checks
//! signatures, methods and fields.

#![allow(unused_imports, reason = "resolving them is the test")]

const _: () = {
    {
        use fed_node::{give_way_to_an_interruption, serve_if_sql_worker};
    }
    {
        use fed_node::address::{Address, BadAddress, Spelt};
    }
    {
        use fed_node::api::{
            ApiService, AsteriskSide, BadRequest, Door, Drift, Guard, Leave, Limits, NodeView, RULES, Refusal,
            Refusals, Removal, ServeError, Shown, rule, serve,
        };
    }
    {
        use fed_node::api::convert::{BadRequest, device, device_out, expect, expect_out, ring, user, user_out};
    }
    {
        use fed_node::api::settings::{
            KNOWN, Known, NOTE, check_dialplan_context, check_locate, check_outside_context, check_qualify_frequency,
            check_realm, check_sip_peers, check_trunk_codecs, is_capability_key, known, names, nearest,
        };
    }
    {
        use fed_node::backup::{
            BackupArgs, BackupCommand, Head, Making, RestoreArgs, Schedule, Scheduled, Source, at_path, create,
            inspect, key_of, restore, verify,
        };
    }
    {
        use fed_node::cli::{
            Access, Api, AsteriskConfigArgs, Bearer, BundleArgs, CheckCommand, Cli, Client, Command, Compared,
            DebugCommand, DevArgs, DoctorArgs, EXIT_CODES, EventsArgs, Exit, ExplainArgs, Failure, ImportArgs,
            InitArgs, Intent, JoinArgs, LogsArgs, Outcome, Output, PerfArgs, RecoverArgs, RunArgs, Server, Show,
            TopArgs, command, dispatch, emit, execute, ha1, print,
        };
    }
    {
        use fed_node::config::{
            AgiConfig, AsteriskConfig, AsteriskUser, BackupConfig, ClientConfig, Config, ConfigError, ConfigErrors,
            ConfigFlags, DEFAULT_FILE, DiskConfig, FLAGS_HEADING, GENERATED_PASSWORD, KEYS, Key, LogConfig, LogFormat,
            MetricsConfig, NodeConfig, Origin, PeerConfig, RaftConfig, RedirectConfig, RedirectTransport, Secret,
            SipConfig, effective, example, load, load_with, read_secret_file,
        };
    }
    {
        use fed_node::dev::dev;
    }
    {
        use fed_node::diary::{
            AsteriskSeen, Diary, Happening, Line, LineLayer, Ring, Seen, Sight, Since, Standing, State, lines,
        };
    }
    {
        use fed_node::doctor::{
            AsteriskFacts, CHECKS, CertificateFacts, Check, Facts, Finding, Folder, Grade, Host, Neighbour, NodeFacts,
            Port, Report, Row, SecretFile, Sip, Subject, command, examine,
        };
    }
    {
        use fed_node::explain::{Code, Coded, Explanation, NoSuchCode, attach, complete, explanations, of_status};
    }
    {
        use fed_node::founding::{
            adopt_cluster_key, check_invitation, cluster_dir, founding_realm, init, join, raft_config, start_failure,
            would_make,
        };
    }
    {
        use fed_node::install::{
            InstallError, Installed, Plan, Wiring, command, has_transport, plan, redirect_transport, wiring,
        };
    }
    {
        use fed_node::membership::{Action, Basis, Federation, Member, NoPlan, Plan, PlanCommand, PlanId, Shape, plan};
    }
    {
        use fed_node::metrics::Sources;
    }
    {
        use fed_node::owner::{act_as_owner, as_owner, give_to_owner, refuse_root};
    }
    {
        use fed_node::recovery::recover;
    }
    {
        use fed_node::redirect::{
            Counts, LOOPBACK, Located, Locator, MapLocator, Place, RedirectConfig, RedirectServer, Stamp, Stamper,
            StartError, Stats, SystemStamper, Target, TargetTransport,
        };
    }
    {
        use fed_node::roster::{LineError, Roster, check, export, import};
    }
    {
        use fed_node::run::{RaftPort, RunError, Running, run};
    }
    {
        use fed_node::security::{
            BadToken, CLUSTER_KEY, FileError, JoinToken, LOCAL_TOKEN, LocalToken, SameDigest, SecurityFolder,
            TokenFile, TokenSecret, TokenText, Vault, carries_secret, folder, hash_of, keep, make_cluster_key,
            write_private,
        };
    }
    {
        use fed_node::talk::{ask, line};
    }
};
