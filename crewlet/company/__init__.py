"""The company model and the readers of the company file and the node file."""

from crewlet.company.load import check_company, check_text, load_company, parse_company
from crewlet.company.model import Company
from crewlet.company.node_file import (
    NODE_ROLES,
    ApiSettings,
    ArtifactSettings,
    DashboardSettings,
    NodeIdentity,
    NodeSettings,
    SearchSettings,
    check_node_settings,
    checked_settings,
    load_node_settings,
)
from crewlet.company.problems import FileRefused, Problem
from crewlet.company.schema import company_schema, node_schema
from crewlet.company.secret import Secret
from crewlet.company.sections.directory import AGENT_NAMESPACE, Contact, Seat, Unit, agent_id
from crewlet.company.sections.handler import HandlerSpec
from crewlet.company.sections.integrations import (
    GenericIntegration,
    Integration,
    Integrations,
    MattermostIntegration,
)
from crewlet.company.sections.placement import Placement
from crewlet.company.sections.routes import Route

__all__ = [
    "AGENT_NAMESPACE",
    "NODE_ROLES",
    "ApiSettings",
    "ArtifactSettings",
    "Company",
    "Contact",
    "DashboardSettings",
    "FileRefused",
    "GenericIntegration",
    "HandlerSpec",
    "Integration",
    "Integrations",
    "MattermostIntegration",
    "NodeIdentity",
    "NodeSettings",
    "Placement",
    "Problem",
    "Route",
    "SearchSettings",
    "Seat",
    "Secret",
    "Unit",
    "agent_id",
    "check_company",
    "check_node_settings",
    "check_text",
    "checked_settings",
    "company_schema",
    "load_company",
    "load_node_settings",
    "node_schema",
    "parse_company",
]
